//! Tests layers that add to, replace or remove files of lower layers.

use crate::scanning::image::{Layer, SITE, checked_in, unzipped};
use crate::scanning::known::{check, inventory, listed};

const STATUS: &str = "var/lib/dpkg/status";

fn debian() -> Layer {
    let status = unzipped(&checked_in("advisories/tests/real/debian-12-old.status.gz"));
    Layer::new().release("debian", "12").file(STATUS, status)
}

#[test]
fn a_layer_adds_to_the_system_below() {
    let application = Layer::new().python("urllib3", "1.24.1").npm("ws", "3.3.0", "app/node_modules/ws");
    let layers = [debian().gzip(), application.zstd()];
    let packages =
        [listed("debian-12-old"), vec!["PyPI urllib3 1.24.1".to_owned(), "npm ws 3.3.0".to_owned()]].concat();
    check(&layers, &packages);
    let found = inventory(&layers).packages;
    let of_system =
        found.iter().filter(|found| found.package.kind.is_system_package()).map(|found| found.layer);
    let others =
        found.iter().filter(|found| !found.package.kind.is_system_package()).map(|found| found.layer);
    assert!(of_system.clone().all(|layer| others.clone().all(|other| other != layer)));
}

#[test]
fn a_whiteout_does_not_hide_what_comes_with_it() {
    let again = |layer: Layer| layer.python("idna", "2.7").without("usr/local");
    let lower = Layer::new().python("requests", "2.19.1").gzip();
    check(&[lower, again(Layer::new()).gzip()], &["PyPI idna 2.7"]);
}

#[test]
fn a_file_in_the_place_of_a_folder_takes_all_that_was_in_it() {
    let lower = Layer::new().python("requests", "2.19.1").gzip();
    check(&[lower, Layer::new().file(SITE, "").gzip()], &[""; 0]);
}

#[test]
fn a_removed_system_leaves_its_applications() {
    let lower = debian().npm("ws", "3.3.0", "app/node_modules/ws").gzip();
    let upper = Layer::new().without("var/lib").without("etc/os-release").gzip();
    check(&[lower, upper], &["npm ws 3.3.0"]);
}

#[test]
fn a_hard_link_to_a_file_of_a_lower_layer_is_that_file() {
    let metadata = |name: &str| format!("{SITE}/{name}/METADATA");
    let lower = Layer::new().file(&metadata("a.dist-info"), "Name: idna\nVersion: 2.7\n\n").gzip();
    let upper = Layer::new().hard_link(&metadata("b.dist-info"), &metadata("a.dist-info")).gzip();
    check(&[lower, upper], &["PyPI idna 2.7", "PyPI idna 2.7"]);
}

#[test]
fn the_release_is_found_through_links() {
    let status = unzipped(&checked_in("advisories/tests/real/debian-12-old.status.gz"));
    let lower = Layer::new()
        .file("usr/lib/os-release.d/debian/os-release", "ID=debian\nVERSION_ID='12'\n")
        .link("usr/lib/os-release", "os-release.d/debian/os-release")
        .file(STATUS, status);
    let upper = Layer::new().link("etc/os-release", "/usr/lib/os-release");
    check(&[lower.gzip(), upper.gzip()], &listed("debian-12-old"));
}

#[test]
fn the_system_of_a_folder_is_not_that_of_the_image() {
    let status = unzipped(&checked_in("advisories/tests/real/debian-12-old.status.gz"));
    let inner = Layer::new().release("alpine", "3.9.0").file("srv/chroot/var/lib/dpkg/status", status);
    check(&[inner.gzip()], &[""; 0]);
}
