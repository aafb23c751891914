//! Tests images with packages for Python.

use crate::scanning::image::{Layer, SITE};
use crate::scanning::known::check;

#[test]
fn a_small_web_client_has_twelve_known_vulnerabilities() {
    let layer = Layer::new()
        .python("requests", "2.19.1")
        .python("urllib3", "1.24.1")
        .python("idna", "2.7")
        .python("certifi", "2022.5.18");
    let packages = ["PyPI requests 2.19.1", "PyPI urllib3 1.24.1", "PyPI idna 2.7", "PyPI certifi 2022.5.18"];
    let report = check(&[layer.gzip()], &packages);
    assert_eq!(report.findings.len(), 12);
    assert!(report.coverage.without_data.is_empty() && report.coverage.skipped.is_empty());
}

#[test]
fn names_are_compared_as_pypi_does() {
    // The package's own metadata has the name `Jinja2`.
    check(&[Layer::new().python("jinja2", "2.10").gzip()], &["PyPI jinja2 2.10"]);
}

#[test]
fn an_upgrade_in_a_higher_layer_leaves_only_what_the_new_version_has() {
    let base = Layer::new().python("jinja2", "2.10").python("bleach", "3.1.0");
    let upgrade = Layer::new()
        .without(&format!("{SITE}/Jinja2-2.10.dist-info"))
        .file(&format!("{SITE}/Jinja2-2.11.3.dist-info/METADATA"), "Name: Jinja2\nVersion: 2.11.3\n\n");
    let layers = [base.gzip(), upgrade.gzip()];
    // Bleach contains a copy of another package.
    let report = check(&layers, &["PyPI jinja2 2.11.3", "PyPI bleach 3.1.0", "PyPI html5lib 1.0.1"]);
    assert!(report.findings.iter().all(|finding| finding.package == "bleach"));
}

#[test]
fn what_an_opaque_folder_hides_is_gone() {
    let base = Layer::new().python("waitress", "1.4.0").python("sqlparse", "0.4.0");
    let fresh = Layer::new().python("sqlparse", "0.4.0").opaque(SITE);
    check(&[base.gzip(), fresh.gzip()], &["PyPI sqlparse 0.4.0"]);
}

#[test]
fn two_environments_have_a_package_twice() {
    let metadata = "Metadata-Version: 1.0\nName: waitress\nVersion: 1.4.0\n\n";
    let layer = Layer::new()
        .file("opt/a/lib/python3.9/site-packages/waitress.egg-info/PKG-INFO", metadata)
        .file("opt/b/lib/python3.9/site-packages/waitress-1.4.0-py3.9.egg/EGG-INFO/PKG-INFO", metadata);
    let report = check(&[layer.gzip()], &["PyPI waitress 1.4.0", "PyPI waitress 1.4.0"]);
    assert_eq!(report.findings.len(), 6);
}

#[test]
fn metadata_that_only_looks_so_is_none() {
    let layer = Layer::new()
        .file("app/METADATA", "Name: requests\nVersion: 2.19.1\n\n")
        .file("app/PKG-INFO", "Name: requests\nVersion: 2.19.1\n\n")
        .file("app/requests.dist-info/RECORD", "Name: requests\nVersion: 2.19.1\n\n");
    check(&[layer.gzip()], &[""; 0]);
}
