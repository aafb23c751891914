//! Reads the pairs of images, and pushes them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::cluster::clients::Client;
use crate::cluster::shoal::Cluster;

/// An old and a new version of an image with one layer.
pub(super) struct Pair {
    pub(super) name: String,
    pub(super) is_related: bool,
    pub(super) pusher: String,
    pub(super) change: String,
    pub(super) old: Layer,
    pub(super) new: Layer,
    layout: PathBuf,
}

pub(super) struct Layer {
    pub(super) file: PathBuf,
    pub(super) size: u64,
    /// Path of the request for it.
    pub(super) path: String,
}

impl Pair {
    /// Returns the pairs whose new layer has at most `largest` bytes, sorted by name.
    pub(super) fn read_all(dir: &Path, largest: u64) -> anyhow::Result<Vec<Self>> {
        let folders = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
        let folders = folders.filter(|folder| folder.join("about").exists());
        let mut pairs: Vec<Self> = folders.map(Self::read).collect::<anyhow::Result<_>>()?;
        pairs.retain(|pair| pair.new.size <= largest);
        ensure!(!pairs.is_empty(), "{} has no pairs of images: run benches/pairs", dir.display());
        pairs.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(pairs)
    }

    fn read(layout: PathBuf) -> anyhow::Result<Self> {
        let name = layout.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let about = fs::read_to_string(layout.join("about"))?;
        let [kind, pusher, change] = about.trim().split('\t').collect::<Vec<_>>()[..] else {
            anyhow::bail!("{name}/about must have three fields");
        };
        let json = |file: PathBuf| anyhow::Ok(serde_json::from_slice::<Value>(&fs::read(file)?)?);
        let file = |digest: &str| layout.join("blobs").join(digest.replace(':', "/"));
        let index = json(layout.join("index.json"))?;
        let layer = |tag: &str| {
            let mut images = index["manifests"].as_array().into_iter().flatten();
            let image = images.find(|image| image["annotations"]["org.opencontainers.image.ref.name"] == tag);
            let manifest =
                json(file(image.and_then(|image| image["digest"].as_str()).context("no such tag")?))?;
            let digest = manifest["layers"][0]["digest"].as_str().context("no layer")?;
            let (file, path) = (file(digest), format!("/v2/pairs/{name}/blobs/{digest}"));
            anyhow::Ok(Layer { size: fs::metadata(&file)?.len(), file, path })
        };
        let (old, new) = (layer("old")?, layer("new")?);
        let (is_related, pusher, change) = (kind == "related", pusher.to_owned(), change.to_owned());
        Ok(Self { name, is_related, pusher, change, old, new, layout })
    }

    /// Whether the targets are defined for this pair.
    pub(super) fn counts(&self) -> bool {
        self.is_related && self.pusher == "docker"
    }

    /// Returns the image's name at the registry of `client`.
    pub(super) fn image(&self, client: &Client, tag: &str) -> String {
        format!("{}/pairs/{}:{tag}", client.url.trim_start_matches("http://"), self.name)
    }

    /// Pushes both versions. Registries without logins ignore the password.
    pub(super) fn push(&self, client: &Client) -> anyhow::Result<()> {
        for tag in ["old", "new"] {
            let (program, before) = client.place.command_prefix("skopeo");
            let mut command = Command::new(program);
            command.args(before).args([
                "--insecure-policy",
                "copy",
                "--preserve-digests",
                "--dest-tls-verify=false",
            ]);
            command.args(["--dest-creds", &Cluster::user_and_password()]);
            command.args([
                format!("oci:{}:{tag}", self.layout.display()),
                format!("docker://{}", self.image(client, tag)),
            ]);
            let output = command.output().context("skopeo")?;
            ensure!(output.status.success(), "skopeo: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }
}
