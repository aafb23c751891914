//! Tests of the blob protocol's frames: round trips, and limits that are checked before memory is allocated.

use super::*;
use proptest::prelude::*;
use proto::blob::BlobCopy;
use proto::digest::Algorithm;

fn blob(size: u64) -> BlobCopy {
    let generation = UploadId::new(NodeId::new(1).expect("not zero"), 7);
    BlobCopy { digest: Digest::of(Algorithm::Sha256, b"x"), generation, size, pieces_root: [3; 32] }
}

async fn through(request: Request) -> Result<Option<Request>, CodecError> {
    let mut bytes = Vec::new();
    write_request(&mut bytes, &request).await.expect("a write to memory succeeds");
    let request = read_request(&mut bytes.as_slice()).await?;
    Ok(request.map(|request| match request {
        AnyRequest::Pieces(request) => request,
        AnyRequest::Delta(request) => panic!("{request:?}"),
    }))
}

#[tokio::test]
async fn requests_round_trip_within_their_bounds_only() {
    let large = blob(40 * 262_144 - 5);
    for part in
        [PieceRequest::List, PieceRequest::Status, PieceRequest::Leaves(0..32), PieceRequest::Leaves(39..40)]
    {
        let request = Request { blob: large, part };
        assert_eq!(through(request.clone()).await.expect("the frame is valid"), Some(request));
    }
    let whole = Request { blob: blob(SMALL_BLOB_SIZE - 1), part: PieceRequest::Whole };
    assert_eq!(through(whole.clone()).await.expect("the blob is small enough"), Some(whole));
    for (blob, part) in [
        (large, PieceRequest::Whole),
        (large, PieceRequest::Leaves(0..0)),
        (large, PieceRequest::Leaves(0..33)),
        (large, PieceRequest::Leaves(39..41)),
        (large, PieceRequest::Leaves(u64::MAX - 1..u64::MAX)),
        (BlobCopy { size: MAX_BLOB_SIZE + 1, ..large }, PieceRequest::List),
    ] {
        let refused = through(Request { blob, part }).await;
        assert!(matches!(refused, Err(CodecError::Malformed)), "{refused:?}");
    }
    assert!(read_request(&mut [].as_slice()).await.expect("a clean end").is_none());
}

#[tokio::test]
async fn nothing_is_allocated_by_a_prefix_and_other_versions_are_named() {
    let endless = [0xff; 64];
    let read = read_request(&mut endless.as_slice()).await;
    assert!(matches!(read, Err(CodecError::TooLong { length: 0xffff_ffff })));
    for version in [0, 2, u32::MAX] {
        let message = wire::Request { version, ..wire::Request::default() }.encode_to_vec();
        let mut bytes = Vec::new();
        frame::write(&mut bytes, &message).await.expect("a write to memory succeeds");
        let read = read_request(&mut bytes.as_slice()).await;
        assert!(matches!(read, Err(CodecError::Version(found)) if found == version));
    }
}

/// Field 99, as a later release may add it: a key and three bytes (protobuf encoding, wire type 2).
const LATER: [u8; 6] = [0x9a, 0x06, 3, b'n', b'e', b'w'];

#[tokio::test]
async fn fields_of_a_later_release_are_passed_over() {
    let request = Request { blob: blob(5_000_000), part: PieceRequest::Leaves(1..3) };
    let mut bytes = Vec::new();
    write_request(&mut bytes, &request).await.expect("a write to memory succeeds");
    let message = [&bytes[4..], &LATER].concat();
    let mut later = Vec::new();
    frame::write(&mut later, &message).await.expect("a write to memory succeeds");
    assert_eq!(
        read_request(&mut later.as_slice()).await.expect("the frame is valid"),
        Some(AnyRequest::Pieces(request))
    );
    let mut bytes = Vec::new();
    let header = ResponseHeader::Busy(Duration::from_millis(250));
    write_response_header(&mut bytes, &header).await.expect("a write to memory succeeds");
    let mut later = Vec::new();
    frame::write(&mut later, &[&bytes[4..], &LATER].concat()).await.expect("a write to memory succeeds");
    assert_eq!(
        read_response_header(&mut later.as_slice(), &PieceLayout::of(9)).await.expect("the frame is valid"),
        header
    );
}

#[tokio::test]
async fn the_refusal_of_an_older_release_names_its_version() {
    let message =
        wire::Header { version: 0, status: wire::Status::Refused.into(), ..wire::Header::default() };
    let mut bytes = Vec::new();
    frame::write(&mut bytes, &message.encode_to_vec()).await.expect("a write to memory succeeds");
    let read = read_response_header(&mut bytes.as_slice(), &PieceLayout::of(9)).await;
    assert!(matches!(read, Err(CodecError::Version(0))), "{read:?}");
}

#[tokio::test]
async fn headers_round_trip_and_the_largest_one_fits() {
    for size in [1, 5_000_000, MAX_BLOB_SIZE] {
        let layout = PieceLayout::of(size);
        let status = HolderStatus {
            leaves: Some(LeafSet::all(layout.leaves())),
            sent: LeafSet::all(layout.leaves()),
            requesters: (1..=32).filter_map(|node| NodeId::new(u64::MAX - node)).collect(),
        };
        for header in [
            ResponseHeader::Content { length: size, status: status.clone() },
            ResponseHeader::Missing(HolderStatus { leaves: None, ..status.clone() }),
            ResponseHeader::Busy(Duration::from_millis(250)),
            ResponseHeader::AlreadySent(status.clone()),
            ResponseHeader::Refused,
        ] {
            let mut bytes = Vec::new();
            write_response_header(&mut bytes, &header).await.expect("a write to memory succeeds");
            assert_eq!(
                read_response_header(&mut bytes.as_slice(), &layout).await.expect("the frame is valid"),
                header
            );
        }
    }
}

proptest! {
    #[test]
    fn any_bytes_are_read_without_panic(bytes: Vec<u8>) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let length = (bytes.len() as u32).to_be_bytes();
        for bytes in [bytes.clone(), [length.as_slice(), &bytes].concat()] {
            _ = runtime.block_on(read_request(&mut bytes.as_slice()));
            _ = runtime.block_on(read_response_header(&mut bytes.as_slice(), &PieceLayout::of(9_000_000)));
        }
    }
}
