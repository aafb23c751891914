use std::io::Cursor;

use super::*;

fn of(path: &str, size: u64, is_executable: bool) -> Option<(PackageFileKind, u64)> {
    PackageFileKind::of(Header { path, size, is_executable }, &Limits::default())
}

#[test]
fn files_are_known_by_their_paths() {
    use PackageFileKind::*;
    for (path, expected) in [
        ("usr/lib/python3/dist-packages/a-1.0.dist-info/METADATA", Some(Python)),
        ("usr/lib/python3/dist-packages/a-1.0.egg-info/PKG-INFO", Some(Python)),
        ("usr/lib/python3/dist-packages/a-1.0.egg-info", Some(Python)),
        ("opt/a-1.0.egg/EGG-INFO/PKG-INFO", Some(Python)),
        ("EGG-INFO/PKG-INFO", Some(Python)),
        ("src/PKG-INFO", None),
        ("METADATA", None),
        ("app/node_modules/@a/b/package.json", Some(Npm)),
        ("node_modules/a/package.json", Some(Npm)),
        ("node_modules/a/dist/package.json", None),
        ("node_modules/a/node_modules/b/package.json", Some(Npm)),
        ("node_modules/a/test/fixtures/b/package.json", None),
        ("node_modules/a/test/node_modules/b/package.json", None),
        ("node_modules/package.json", None),
        ("node_modules/a/package-lock.json", None),
        ("app/yarn.lock", Some(YarnLock)),
        ("usr/lib/python3/dist-packages/jupyterlab/staging/yarn.lock", None),
        ("app/tool.pyz", Some(PythonArchive)),
        ("app/package.json", Some(NpmFolder)),
        ("my_node_modules/package.json", Some(NpmFolder)),
        ("app/package-lock.json", Some(NpmLock)),
        ("Cargo.lock", Some(CargoLock)),
        ("app/a.jar", Some(Java)),
        ("a.hpi", Some(Java)),
        ("a.jar.txt", None),
        ("usr/lib/ruby/gems/3.1.0/specifications/default/a-1.gemspec", Some(Ruby)),
        ("src/a.gemspec", None),
        ("vendor/composer/installed.json", Some(Php)),
        ("var/www/vendor/composer/installed.json", Some(Php)),
        ("var/www/3rdparty/composer/installed.json", Some(Php)),
        ("composer/installed.json", None),
        ("app/App.deps.json", Some(DotNet)),
        ("bin/a", None),
    ] {
        assert_eq!(of(path, 100, false).map(|(language, _)| language), expected, "{path}");
    }
}

#[test]
fn programs_are_executable_or_large() {
    let limits = Limits::default();
    assert_eq!(of("bin/a", 100, true), Some((PackageFileKind::Program, limits.archive_bytes)));
    assert_eq!(of("lib/a.so", (64 << 10) + 1, false), Some((PackageFileKind::Program, limits.archive_bytes)));
    assert_eq!(of("lib/a.so", 64 << 10, false), None);
    assert_eq!(PackageFileKind::of_content("bin/a", b"\x7fELF"), Some(PackageFileKind::Program));
    assert_eq!(PackageFileKind::of_content("bin/a", b"#!/b"), Some(PackageFileKind::ExecutableArchive));
    assert_eq!(PackageFileKind::of_content("bin/a", b"text"), None);
}

#[test]
fn packages_have_the_path_of_their_file() {
    let path = "a.dist-info/METADATA";
    let mut content = Cursor::new("Name: a\nVersion: 1\n");
    let (found, result) = PackageFileKind::Python.read(path, &mut content, &Limits::default());
    assert_eq!((found.len(), found[0].path.as_str(), result), (1, path, Ok(())));
}

#[test]
fn packages_before_damage_are_kept() {
    let files: [(&str, &[u8]); 2] =
        [("a.dist-info/METADATA", b"Name: a\nVersion: 1\n"), ("b.dist-info/METADATA", b"damaged")];
    let mut archive = Cursor::new(zip::testing::zip(&files));
    let (found, result) = PackageFileKind::PythonArchive.read("a.pyz", &mut archive, &Limits::default());
    assert_eq!((found.len(), found[0].name.as_str()), (1, "a"));
    assert_eq!(result, Err("it has no name".to_owned()));
}

#[test]
fn files_larger_than_allowed_are_refused() {
    let read = |size: usize| {
        let text = format!("Name: a\n\n{}", " ".repeat(size - 9));
        let limits = Limits { metadata_bytes: 100, ..Limits::default() };
        PackageFileKind::Python.read("a.egg-info", &mut Cursor::new(text), &limits).1
    };
    assert!(read(100).is_ok());
    assert_eq!(read(101).expect_err("too large"), "it has more than 100 bytes");
}
