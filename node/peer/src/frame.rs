//! Reads and writes messages with a length prefix: four bytes, big-endian.
//!
//! The buffer of a message grows as its bytes arrive, so announcing a large length does not allocate memory. The
//! sixteen largest lengths are above every limit. Such a length announces no message: it encodes a [`Refusal`].

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Messages up to this length, in bytes, are copied behind their prefix and sent in one write.
const SINGLE_WRITE_SIZE: usize = 64 << 10;
/// Initial capacity of a message's buffer, in bytes.
const INITIAL_CAPACITY: usize = 16 * 1024;
/// Lengths from here on are reasons for a refusal.
pub(crate) const FIRST_REFUSAL: u32 = 0xFFFF_FFF0;

/// Why a peer sends no message. The order of the reasons is part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The peer does not serve this request, or not for this node.
    Refused,
    /// The peer has too many requests.
    Overloaded,
    /// The request is too long for the peer, or its response for this node.
    TooLarge,
    Stopping,
}

impl Refusal {
    /// Returns the length that stands for this reason: 0xFFFF_FFFF for the first one, one less for each further one.
    fn length(self) -> u32 {
        u32::MAX - self as u32
    }
}

/// Why no message could be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("the peer sent no message: {0:?}")]
    Refused(Refusal),
    /// The announced length exceeds the limit. Nothing of the message was read.
    #[error("the message has {announced} bytes; the limit is {limit}")]
    TooLarge { announced: usize, limit: usize },
    /// The stream failed or ended early.
    #[error("the stream ended before the message was complete")]
    Io(#[from] io::Error),
}

/// Sends one message and flushes. If the future is dropped early, the stream cannot be used any more.
pub async fn write<W: AsyncWrite + Unpin>(stream: &mut W, message: &[u8]) -> io::Result<()> {
    write_between(stream, &[], message, &[]).await
}

/// Like [`write()`], with bytes before and after the frame. Written by themselves, they could take a packet each.
pub(crate) async fn write_between<W>(
    stream: &mut W,
    before: &[u8],
    message: &[u8],
    after: &[u8],
) -> io::Result<()>
where
    W: AsyncWrite + Unpin,
{
    let length = u32::try_from(message.len()).ok().filter(|length| *length < FIRST_REFUSAL);
    let prefix = length.ok_or(io::ErrorKind::InvalidInput)?.to_be_bytes();
    if message.len() <= SINGLE_WRITE_SIZE {
        stream.write_all(&[before, &prefix, message, after].concat()).await?;
    } else {
        for part in [&[before, &prefix].concat(), message, after] {
            stream.write_all(part).await?;
        }
    }
    stream.flush().await
}

/// Sends the reason why there is no message, and flushes.
pub async fn refuse<W: AsyncWrite + Unpin>(stream: &mut W, refusal: Refusal) -> io::Result<()> {
    stream.write_u32(refusal.length()).await?;
    stream.flush().await
}

/// Receives one message of at most `limit` bytes. If the future is dropped early, the stream cannot be used any more.
pub async fn read<R: AsyncRead + Unpin>(stream: &mut R, limit: usize) -> Result<Vec<u8>, FrameError> {
    let length = read_length(stream, limit).await?;
    read_body(stream, length).await
}

/// Reads the length of the next message and checks it against `limit`.
pub(crate) async fn read_length<R>(stream: &mut R, limit: usize) -> Result<usize, FrameError>
where
    R: AsyncRead + Unpin,
{
    let length = stream.read_u32().await?;
    if length >= FIRST_REFUSAL {
        let known = [Refusal::Overloaded, Refusal::TooLarge, Refusal::Stopping];
        let refusal = known.into_iter().find(|refusal| refusal.length() == length);
        // Later releases may define further reasons.
        return Err(FrameError::Refused(refusal.unwrap_or(Refusal::Refused)));
    }
    let announced = usize::try_from(length).unwrap_or(usize::MAX);
    if announced > limit { Err(FrameError::TooLarge { announced, limit }) } else { Ok(announced) }
}

/// Reads a message after [`read_length`].
pub(crate) async fn read_body<R>(stream: &mut R, length: usize) -> Result<Vec<u8>, FrameError>
where
    R: AsyncRead + Unpin,
{
    let mut message = Vec::with_capacity(length.min(INITIAL_CAPACITY));
    let read = stream.take(length as u64).read_to_end(&mut message).await?;
    if read < length { Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()) } else { Ok(message) }
}

#[cfg(test)]
#[path = "frame_test.rs"]
mod tests;
