//! The program `shoal`. Its code is in the library `shoal`, because cargo compiles libraries beside each other, but a
//! program only after all of them.

fn main() -> std::process::ExitCode {
    shoal::run(macros::commit!())
}
