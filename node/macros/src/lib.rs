//! Macros that keep the build short: [`macro@boxed`] compiles an `async fn` only once, and [`commit!`] names the commit
//! without a build script.

mod boxed;
mod commit;

use proc_macro::TokenStream;

/// Turns an `async fn` into a function that returns a boxed future, which is `Send`. Callers await it as before.
///
/// The body of an `async fn` is compiled in every crate that awaits it, with all that it awaits in turn. Behind a box,
/// it is compiled once, where it is defined. A call costs one allocation.
#[proc_macro_attribute]
pub fn boxed(_: TokenStream, function: TokenStream) -> TokenStream {
    boxed::expand(function.into()).unwrap_or_else(syn::Error::into_compile_error).into()
}

/// Expands to the abbreviated commit that is being built, as a `&str`: `SHOAL_COMMIT` if it is set, otherwise `HEAD` of
/// the checkout, or `unknown`.
///
/// After a commit, cargo compiles only the target that uses this macro again. The output of a build script would
/// rebuild the library of its package, too.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    commit::expand().into()
}
