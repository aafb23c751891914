//! Rewrites the signature of an `async fn`, and boxes its body.

use proc_macro2::{Group, Span, TokenStream};
use quote::{ToTokens as _, quote, quote_spanned};
use syn::parse::{ParseStream, Parser as _};
use syn::visit_mut::VisitMut;
use syn::{Attribute, FnArg, Lifetime, Pat, ReceiverKind, ReturnType, Signature, Visibility, parse_quote};

pub(crate) fn expand(function: TokenStream) -> syn::Result<TokenStream> {
    // The body stays unparsed, so that the compiler reports its mistakes.
    let parse = |input: ParseStream| {
        Ok((input.call(Attribute::parse_outer)?, input.parse()?, input.parse()?, input.parse()?))
    };
    let (attributes, visibility, mut signature, body): (_, Visibility, Signature, Group) =
        parse.parse2(function)?;
    if signature.asyncness.take().is_none() || !signature.generics.params.is_empty() {
        let message = "#[boxed] needs an `async fn` without generic parameters";
        return Err(syn::Error::new(signature.ident.span(), message));
    }
    let mut borrows = Borrows(Lifetime::new("'call", Span::call_site()));
    borrows.visit_signature_mut(&mut signature);
    let lifetime = borrows.0;
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => output.to_token_stream(),
    };
    signature.generics = parse_quote!(<#lifetime>);
    signature.output = parse_quote! {
        -> ::std::pin::Pin<::std::boxed::Box<dyn ::std::future::Future<Output = #output> + Send + #lifetime>>
    };
    let (names, statements) = (signature.inputs.iter().filter_map(argument_name), body.stream());
    // As in an `async fn`, the future owns each named argument whole, even a guard that the body never uses.
    let body = quote_spanned!(body.span()=> {
        ::std::boxed::Box::pin(async move { #(let _ = &#names;)* #statements })
    });
    Ok(quote!(#(#attributes)* #visibility #signature #body))
}

fn argument_name(argument: &FnArg) -> Option<TokenStream> {
    match argument {
        FnArg::Receiver(receiver) => Some(receiver.self_token.to_token_stream()),
        FnArg::Typed(typed) => match &*typed.pat {
            Pat::Ident(name) => Some(name.ident.to_token_stream()),
            _ => None,
        },
    }
}

/// Gives the outermost elided lifetimes the lifetime of the future. Those behind a reference outlive it anyway.
struct Borrows(Lifetime);

impl VisitMut for Borrows {
    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        match &mut receiver.kind {
            ReceiverKind::Reference(_, lifetime @ None, _) => *lifetime = Some(self.0.clone()),
            ReceiverKind::Typed(_, kind) => self.visit_type_mut(kind),
            _ => {}
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        self.visit_lifetime_mut(reference.lifetime.get_or_insert_with(|| parse_quote!('_)));
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            lifetime.clone_from(&self.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compact(tokens: &TokenStream) -> String {
        tokens.to_string().replace(' ', "")
    }

    #[test]
    fn the_future_borrows_the_outermost_references_and_owns_unused_arguments() {
        let function = quote! {
            pub async fn f(&self, a: &mut A<'_>, b: Option<&str>, _guard: G<'_>, c: &'static str) -> u8 { 1 }
        };
        let expanded = compact(&expand(function).unwrap());
        let signature = quote! {
            pub fn f<'call>(&'call self, a: &'call mut A<'_>, b: Option<&'call str>, _guard: G<'call>, c: &'static str)
        };
        assert!(expanded.contains(&compact(&signature)), "{expanded}");
        assert!(
            expanded.contains("Output=u8>+Send+'call") && expanded.contains("let_=&_guard;"),
            "{expanded}"
        );
    }

    #[test]
    fn functions_that_a_box_cannot_help_are_refused() {
        for function in ["fn f() {}", "async fn f<T>(t: T) {}"] {
            let error = expand(function.parse().unwrap()).unwrap_err();
            assert!(error.to_string().contains("without generic parameters"), "{function}: {error}");
        }
    }
}
