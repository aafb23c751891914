//! Tests images with packages for Java, .NET, Ruby and PHP.

use std::io::{Cursor, Write};

use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::scanning::image::{Layer, part_of_npm};
use crate::scanning::known::{check, listed};

#[test]
fn an_archive_that_many_were_merged_to_names_all_of_them() {
    let packages = [vec!["PyPI tabula-py 1.4.1".to_owned()], listed("tabula")].concat();
    check(&[Layer::new().python("tabula-py", "1.4.1").gzip()], &packages);
}

#[test]
fn an_archive_in_an_archive_is_read() {
    let compiler = part_of_npm("google-closure-compiler-java", "20181008.0.0", "compiler.jar");
    let mut outer = ZipWriter::new(Cursor::new(Vec::new()));
    outer.start_file("WEB-INF/lib/compiler.jar", SimpleFileOptions::default()).expect("memory");
    outer.write_all(&compiler).expect("memory");
    let outer = outer.finish().expect("memory").into_inner();
    let layer = Layer::new().file("opt/tomcat/webapps/app.war", outer);
    check(&[layer.gzip()], &listed("closure-compiler"));
}

#[test]
fn an_archive_that_does_not_say_what_it_is_gets_no_group() {
    let layer = Layer::new().npm("yuicompressor", "2.4.8", "app/node_modules/yuicompressor");
    check(&[layer.gzip()], &["npm yuicompressor 2.4.8", "Maven yuicompressor 2.4.8"]);
}

#[test]
fn programs_of_dotnet_name_their_packages() {
    let name = "@microsoft.azure/autorest.modeler";
    let layer = Layer::new().npm(name, "2.3.47", &format!("app/node_modules/{name}"));
    let packages = [vec![format!("npm {name} 2.3.47")], listed("autorest")].concat();
    let report = check(&[layer.gzip()], &packages);
    assert!(report.findings.iter().any(|finding| finding.package == "newtonsoft.json"));
    let packages = [vec!["PyPI pythonnet 3.0.1".to_owned()], listed("pythonnet")].concat();
    check(&[Layer::new().python("pythonnet", "3.0.1").gzip()], &packages);
}

#[test]
fn gems_are_known_by_their_specifications() {
    let specification = |version: &str| {
        format!(
            "Gem::Specification.new do |s|\n  s.name = \"loofah\".freeze\n  s.version = \"{version}\"\nend\n"
        )
    };
    let folder = "usr/local/bundle/specifications";
    let layer = Layer::new().file(&format!("{folder}/loofah-2.2.0.gemspec"), specification("2.2.0"));
    check(&[layer.gzip()], &["RubyGems loofah 2.2.0"]);
    let layer = Layer::new().file(&format!("{folder}/loofah-2.25.2.gemspec"), specification("2.25.2"));
    assert!(check(&[layer.gzip()], &["RubyGems loofah 2.25.2"]).findings.is_empty());
}

#[test]
fn what_composer_installed_is_found() {
    for (version, is_old) in [("6.5.5", true), ("7.12.1", false)] {
        let installed =
            format!("{{\"packages\": [{{\"name\": \"guzzlehttp/guzzle\", \"version\": \"{version}\"}}]}}");
        let layer = Layer::new().file("var/www/vendor/composer/installed.json", installed);
        let report = check(&[layer.gzip()], &[format!("Packagist guzzlehttp/guzzle {version}")]);
        assert_eq!(!report.findings.is_empty(), is_old);
    }
}
