//! Tells installed packages from files that packages contain for their own development.

/// Folders whose subfolders are packages.
const PACKAGE_FOLDERS: [&str; 5] = ["dist-packages", "gems", "node_modules", "site-packages", "vendor"];

/// Folders with data of tests.
const TEST_FOLDERS: [&str; 8] =
    ["__fixtures__", "__tests__", "fixtures", "test", "test-fixtures", "test_data", "testdata", "tests"];

/// Whether a folder belongs to the tests of an installed package.
pub(super) fn is_test_data(folder: &str) -> bool {
    let mut package = path_in_package(folder);
    while let Some(path) = package {
        // A nested package may have the name of a test folder, so only this package's own folders are compared.
        let mut own = path.split('/').take_while(|part| !PACKAGE_FOLDERS.contains(part));
        if own.any(|part| TEST_FOLDERS.contains(&part)) {
            return true;
        }
        package = path_in_package(path);
    }
    false
}

/// Returns the folder's path relative to the outermost package that contains it; `None` outside of packages.
pub(super) fn path_in_package(folder: &str) -> Option<&str> {
    let mut rest = folder;
    loop {
        let (first, below) = rest.split_once('/')?;
        rest = below;
        if PACKAGE_FOLDERS.contains(&first) {
            break;
        }
    }
    // The package's name has two parts if it starts with a scope.
    let parts = if rest.starts_with('@') { 2 } else { 1 };
    Some(rest.splitn(parts + 1, '/').nth(parts).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_contain_files_of_their_own() {
        for (folder, expected) in [
            ("app", None),
            ("app/test/fixtures", None),
            ("app/node_modules", None),
            ("app/node_modules/a", Some("")),
            ("app/node_modules/@a/b", Some("")),
            ("app/node_modules/@a/b/dist/c", Some("dist/c")),
            ("app/node_modules/a/node_modules/b", Some("node_modules/b")),
        ] {
            assert_eq!(path_in_package(folder), expected, "{folder}");
        }
    }

    #[test]
    fn test_data_is_no_installed_package() {
        for folder in [
            "app/node_modules/a/test/fixtures/node_modules/b",
            "usr/lib/python3/dist-packages/a/tests/b.egg-info",
            "var/www/vendor/a/b/tests/vendor/composer",
        ] {
            assert!(is_test_data(folder), "{folder}");
        }
        for folder in [
            "test/node_modules/a",
            "app/node_modules/test",
            "app/node_modules/@test/tests",
            "app/node_modules/a/node_modules/test",
        ] {
            assert!(!is_test_data(folder), "{folder}");
        }
    }
}
