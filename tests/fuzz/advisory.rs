//! Fuzzes the import of advisories in OSV's format, and of the feeds.
#![no_main]

use advisories::{Import, ListPart, ShrinkPolicy};
use libfuzzer_sys::fuzz_target;
use proto::advisory_source::NvdFile;

fuzz_target!(|bytes: &[u8]| {
    let mut import = Import::default();
    import.add_record("record.json", bytes);
    // Invalid archives must return an error, not panic.
    let _ = import.add_zip(std::io::Cursor::new(bytes));
    let (file, policy) = (|| std::io::Cursor::new(bytes), ShrinkPolicy::Refuse);
    let _ = (import.replace_kev(file(), policy), import.replace_epss(file(), policy));
    let _ = import.add_nvd(NvdFile::Modified, file(), policy);
    let _ =
        import.plan_update("PyPI", ListPart { bytes, is_whole: bytes.len().is_multiple_of(2), growth: None });
});
