//! Versions of an image whose layers resemble each other, as after a rebuild with a small change.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;

use crate::content::{self, sha256, unique_bytes};
use crate::http::Client;
use crate::layout::tar;
use crate::registry::Image;

/// Size of each file, in bytes.
const FILE_SIZE: usize = 32 << 10;

/// The files of an application.
#[derive(Clone, Debug)]
pub struct Application {
    files: Vec<Vec<u8>>,
    version: usize,
}

impl Application {
    /// Creates unique files whose layer has about `mib` MiB.
    pub fn new(mib: usize) -> Self {
        Self { files: (0..mib * 64).map(|_| text()).collect(), version: 1 }
    }

    /// Makes the next version, in which one more file has other content and another length.
    pub fn change(&mut self) -> &Self {
        // In steps that spread many changes over the layer.
        let index = self.version * 37 % self.files.len();
        self.files[index] = text().split_off(1000 + self.version);
        self.version += 1;
        self
    }

    pub fn tar(&self) -> Vec<u8> {
        let names: Vec<String> = (0..self.files.len()).map(|number| format!("file-{number}")).collect();
        let files = names.iter().zip(&self.files).map(|(name, text)| (name.as_str(), 0o644, text.as_slice()));
        tar(&files.collect::<Vec<_>>())
    }

    /// Returns an image of this version, which docker can unpack.
    pub fn image(&self, repository: &str) -> Image {
        self.image_for(repository, "amd64")
    }

    pub fn image_for(&self, repository: &str, architecture: &str) -> Image {
        let (tar, mut gzip) = (self.tar(), GzEncoder::new(Vec::new(), Compression::new(2)));
        gzip.write_all(&tar).expect("written to memory");
        let root = json!({"type": "layers", "diff_ids": [sha256(&tar)]});
        let config =
            content::json_bytes(&json!({"architecture": architecture, "os": "linux", "rootfs": root}));
        let layer = gzip.finish().expect("written to memory");
        let manifest = content::json_bytes(&content::image(&config, &[&layer]));
        Image { repository: repository.to_owned(), config, layer, digest: sha256(&manifest), manifest }
    }

    /// Pushes this version with the tag `v1`, `v2` and so on.
    pub fn push(&self, client: &Client, repository: &str) -> Image {
        let image = self.image(repository);
        client.push_blobs_of(&image);
        client.put_image(repository, &format!("v{}", self.version), &image.manifest);
        image
    }
}

/// Returns a unique text that gzip shortens to about half, with literals and matches.
fn text() -> Vec<u8> {
    let letters: Vec<u8> = unique_bytes(1024).iter().map(|byte| b'a' + byte % 26).collect();
    let mut text = Vec::with_capacity(FILE_SIZE + 16);
    for choice in unique_bytes(FILE_SIZE / 2).as_chunks::<3>().0 {
        let start = usize::from(choice[0]) * 3;
        text.extend_from_slice(&letters[start..start + 3 + usize::from(choice[1] % 5)]);
        text.push(b' ' + choice[2] % 32);
    }
    text
}

impl Client {
    /// Pulls the manifest and the layer of an image, and checks their bytes.
    pub fn assert_pulls(&self, image: &Image) {
        for (kind, bytes) in [("manifests", &image.manifest), ("blobs", &image.layer)] {
            let answer =
                self.get(format!("/v2/{}/{kind}/{}", image.repository, sha256(bytes))).send_until_available();
            answer.assert_status(200);
            assert!(answer.body == *bytes, "{} wrong bytes for one of the {kind}", answer.body.len());
        }
    }
}
