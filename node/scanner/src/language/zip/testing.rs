//! Creates zip archives for tests.

use std::io::Read;

use flate2::Compression;
use flate2::read::DeflateEncoder;

/// Creates an archive with these files, compressed.
pub(crate) fn zip(files: &[(&str, &[u8])]) -> Vec<u8> {
    let (mut archive, mut directory) = (Vec::new(), Vec::new());
    for (name, content) in files {
        let mut packed = Vec::new();
        DeflateEncoder::new(*content, Compression::fast()).read_to_end(&mut packed).expect("memory");
        let offset = archive.len();
        // Version, flags, method, time and date, checksum, sizes, length of the name and of the extra fields.
        let mut fields = [20, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0].to_vec();
        fields.extend([packed.len(), content.len(), name.len()].map(small).concat());
        archive.extend([b"PK\x03\x04", fields.as_slice(), name.as_bytes(), &packed].concat());
        let offset = [[0; 10].as_slice(), &small(offset)].concat();
        directory.extend([b"PK\x01\x02\x14\x00", fields.as_slice(), &offset, name.as_bytes()].concat());
    }
    let count = u16::try_from(files.len()).expect("few files").to_le_bytes();
    let end = [small(directory.len()), small(archive.len())].concat();
    [archive, directory, b"PK\x05\x06\0\0\0\0".to_vec(), [count, count].concat(), end, vec![0, 0]].concat()
}

fn small(number: usize) -> [u8; 4] {
    u32::try_from(number).expect("a small archive").to_le_bytes()
}
