//! Tests one layer in all compression formats that registries store.

use proto::package::Package;

use crate::scanning::image::{Layer, gzip};
use crate::scanning::known::{check, inventory};

fn layer() -> Layer {
    Layer::new().python("requests", "2.19.1").python("idna", "2.7")
}

#[test]
fn the_form_of_a_layer_changes_nothing() {
    let plain = layer().plain();
    let (first, second) = plain.split_at(plain.len() / 3);
    let frames = [zstd::encode_all(first, 1), zstd::encode_all(second, 19)].map(|frame| frame.expect("zstd"));
    // Tools for partial downloads store an index in a frame that decompressors skip.
    let directory = [&[0x50, 0x2a, 0x4d, 0x18, 4, 0, 0, 0][..], b"toc!"].concat();
    let forms = [
        ("gzip", layer().gzip()),
        ("gzip in two members", [gzip(first), gzip(second)].concat()),
        ("zstd", layer().zstd()),
        ("zstd in two frames and a directory", [frames.concat(), directory].concat()),
        ("plain", plain),
    ];
    // The results are equal except for the layer's digest.
    let found = |bytes: &[u8]| -> Vec<Package> {
        inventory(&[bytes.to_vec()]).packages.into_iter().map(|found| found.package).collect()
    };
    let expected = found(&layer().plain());
    for (form, bytes) in forms {
        assert_eq!(found(&bytes), expected, "{form}");
        check(&[bytes], &["PyPI requests 2.19.1", "PyPI idna 2.7"]);
    }
}

/// In tar archives, names of more than 100 bytes are stored in entries of their own.
#[test]
fn long_names_are_read() {
    let folder = format!("opt/{}/node_modules/minimist", "long".repeat(60));
    check(&[Layer::new().npm("minimist", "0.0.8", &folder).gzip()], &["npm minimist 0.0.8"]);
}
