//! .NET: reads the packages that a program contains, and the version of the runtime.

mod bundle;

use std::collections::BTreeMap;

use proto::package::PackageKind;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::json;
use super::package_collector::PackageCollector;
use super::program::Program;

/// Name of the runtime. Its folder has a subfolder for each installed version.
const RUNTIME: &str = "Microsoft.NETCore.App";

#[derive(Deserialize)]
struct Dependencies {
    /// Key: name and version, separated by a slash.
    #[serde(default)]
    libraries: BTreeMap<String, Library>,
    /// For each platform, the files of each library.
    #[serde(default)]
    targets: BTreeMap<String, BTreeMap<String, Files>>,
}

/// Files that are installed with the program.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Files {
    runtime: BTreeMap<String, IgnoredAny>,
    runtime_targets: BTreeMap<String, IgnoredAny>,
    native: BTreeMap<String, IgnoredAny>,
}

impl Files {
    fn is_any_installed(&self) -> bool {
        !(self.runtime.is_empty() && self.runtime_targets.is_empty() && self.native.is_empty())
    }
}

#[derive(Deserialize)]
struct Library {
    /// `package` for libraries from outside, `runtimepack` for the runtime of a program that brings its own. Others
    /// are, for example, `project`.
    #[serde(rename = "type")]
    kind: String,
}

/// Reads a `.deps.json` file. Package names are not case-sensitive and are returned in lower case. Packages without
/// files are skipped: they were only needed for the build, or are now part of the runtime.
pub(super) fn read(bytes: &[u8], collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let dependencies: Dependencies = json::read(bytes)?;
    if let Some(version) = runtime_version(collector.path) {
        collector.add(PackageKind::NuGet, RUNTIME.to_lowercase(), version, None)?;
    }
    let targets = dependencies.targets.values();
    let is_installed =
        |id: &String| targets.clone().any(|files| files.get(id).is_some_and(Files::is_any_installed));
    for (id, library) in dependencies.libraries.iter().filter(|(id, _)| is_installed(id)) {
        let Some((name, version)) = id.split_once('/') else { continue };
        let name = match library.kind.as_str() {
            "package" => name,
            "runtimepack" => name.strip_prefix("runtimepack.").unwrap_or(name),
            _ => continue,
        };
        collector.add(PackageKind::NuGet, name.to_lowercase(), version, None)?;
    }
    Ok(())
}

/// Reads the `.deps.json` file inside a single-file program. Adds nothing for other programs.
pub(super) fn read_program(
    program: &mut Program<'_>,
    collector: &mut PackageCollector<'_>,
) -> Result<(), String> {
    match bundle::dependencies(program, collector.limits.metadata_bytes)? {
        Some(list) => read(&list, collector),
        None => Ok(()),
    }
}

/// Returns the version of the runtime to which a file belongs.
fn runtime_version(path: &str) -> Option<&str> {
    let mut parts = path.rsplit('/');
    let (name, version) = (parts.next()?, parts.next()?);
    let is_runtime = name.strip_suffix(".deps.json") == Some(RUNTIME)
        && parts.next() == Some(RUNTIME)
        && parts.next() == Some("shared");
    is_runtime.then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limits;
    use proptest::prelude::*;

    const APP: &str = r#"{"runtimeTarget": {"name": ".NETCoreApp,Version=v8.0", "signature": ""},
        "targets": {".NETCoreApp,Version=v8.0": {"App/1.0.0": {"dependencies": {"Newtonsoft.Json": "13.0.1"},
        "runtime": {"App.dll": {}}}, "Newtonsoft.Json/13.0.1": {"runtime": {"lib/a.dll": {"fileVersion": "1"}}}, "System.IO/4.3.0": {}}},
        "libraries": {"App/1.0.0": {"type": "project", "serviceable": false, "sha512": ""},
            "Newtonsoft.Json/13.0.1": {"type": "package", "serviceable": true, "sha512": "sha512-x"},
            "System.IO/4.3.0": {"type": "package"}}}"#;

    fn names(path: &str, text: &[u8]) -> Result<Vec<String>, String> {
        let limits = Limits::default();
        let mut collector = PackageCollector::new(path, &limits);
        read(text, &mut collector)?;
        Ok(collector
            .into_packages()
            .iter()
            .map(|package| format!("{} {}", package.name, package.version))
            .collect())
    }

    #[test]
    fn neither_projects_nor_what_has_no_files_are_packages() {
        assert_eq!(names("app/App.deps.json", APP.as_bytes()).expect("JSON"), ["newtonsoft.json 13.0.1"]);
    }

    #[test]
    fn programs_bring_their_runtime_with_them() {
        let id = "runtimepack.Microsoft.NETCore.App.Runtime.linux-x64/8.0.1";
        let list = format!(
            r#"{{"targets": {{"a": {{"{id}": {{"runtime": {{"System.dll": {{}}}}}}}}}},
                "libraries": {{"{id}": {{"type": "runtimepack"}}}}}}"#
        );
        let expected = ["microsoft.netcore.app.runtime.linux-x64 8.0.1"];
        assert_eq!(names("app/App.deps.json", list.as_bytes()).expect("JSON"), expected);
    }

    #[test]
    fn the_runtime_has_the_version_of_its_folder() {
        let path = "usr/share/dotnet/shared/Microsoft.NETCore.App/8.0.1/Microsoft.NETCore.App.deps.json";
        assert_eq!(names(path, b"{}").expect("JSON"), ["microsoft.netcore.app 8.0.1"]);
        assert!(names("shared/Microsoft.NETCore.App/8.0.1/Other.deps.json", b"{}").expect("JSON").is_empty());
    }

    proptest! {
        #[test]
        fn damaged_files_are_refused_or_read(at in 0..APP.len(), byte: u8, noise: Vec<u8>) {
            let mut text = APP.as_bytes().to_vec();
            text[at] = byte;
            let _ = names("a.deps.json", &text);
            let _ = names("a.deps.json", &noise);
            prop_assert!(names("a.deps.json", &text[..at]).is_err());
        }
    }
}
