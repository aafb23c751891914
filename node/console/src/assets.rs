//! Styles, script and icon. Their URLs contain a hash of their content, so that browsers can cache them for good.

use std::sync::LazyLock;

use proto::digest::{Algorithm, Hasher};

/// Path under which the files are served.
const PATH: &str = "/assets/";

pub struct Asset {
    name: &'static str,
    pub content_type: &'static str,
    pub content: &'static str,
}

static ASSETS: [Asset; 3] = [
    Asset {
        name: "console.css",
        content_type: "text/css; charset=utf-8",
        content: include_str!("../assets/console.css"),
    },
    Asset {
        name: "console.js",
        content_type: "text/javascript; charset=utf-8",
        content: include_str!("../assets/console.js"),
    },
    Asset { name: "icon.svg", content_type: "image/svg+xml", content: include_str!("../assets/icon.svg") },
];

/// Hash of all files.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = Hasher::new(Algorithm::Sha256);
    for asset in &ASSETS {
        hasher.update(asset.content.as_bytes());
    }
    hasher.finish().hex()[..16].to_owned()
});

/// Returns the address of a file.
pub fn address(name: &str) -> String {
    format!("{PATH}{}/{name}", *VERSION)
}

/// Returns the file at a path, and whether the path has the hash of this release. A path with another hash gets the
/// same file: during an upgrade, a browser may load the page from one node and its styles from another.
pub fn find(path: &str) -> Option<(&'static Asset, bool)> {
    let (version, name) = path.strip_prefix(PATH)?.split_once('/')?;
    let asset = ASSETS.iter().find(|asset| asset.name == name)?;
    Some((asset, version == *VERSION))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_found_at_its_address() {
        for asset in &ASSETS {
            let (found, is_current) = find(&address(asset.name)).expect("a file");
            assert!(found.name == asset.name && is_current);
            assert!(find(&format!("/assets/0/{}", asset.name)).is_some_and(|(_, is_current)| !is_current));
        }
        for path in ["", "/assets/", "/assets/console.css", "/assets/0/../console.css", "/assets/0/x"] {
            assert!(find(path).is_none(), "{path}");
        }
    }

    #[test]
    fn a_first_visit_stays_small() {
        let size = |name| ASSETS.iter().find(|asset| asset.name == name).map(|asset| asset.content.len());
        assert!(size("console.css") < Some(24 << 10));
        assert!(size("console.js") < Some(6 << 10));
        assert!(size("icon.svg") < Some(1 << 10));
    }
}
