//! Makes implementations of `async_trait` traits fast to type-check.
//!
//! `#[async_trait]` gives each method bounds such as `'life0: 'async_trait`. Under such bounds, rustc does not cache its
//! proofs that a type is `Send` or `Sync` (rust-lang/rust#87012). It proves them again for every type that the future
//! can reach, which takes up to a second per method if `Self` contains a replica or a client.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::visit_mut::VisitMut;
use syn::{FnArg, ImplItem, ImplItemFn, ItemImpl, Lifetime, parse_macro_input, parse_quote};

/// Moves the body of each asynchronous method into a method without bounds. Must be placed below `#[async_trait]`, on an
/// implementation that has no generic parameters.
#[proc_macro_attribute]
pub fn hoist_futures(_arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut implementation = parse_macro_input!(item as ItemImpl);
    let hoisted: Vec<_> = implementation.items.iter_mut().filter_map(hoist).collect();
    let (Some((name, _)), false) = (&implementation.trait_, hoisted.is_empty()) else {
        return quote!(compile_error!("place #[hoist_futures] below #[async_trait]");).into();
    };
    let signatures = hoisted.iter().map(|method| &method.sig);
    let implementor = &implementation.self_ty;
    // With the supertrait, the signatures can still name associated types as `Self::Name`.
    let expanded = quote! {
        const _: () = {
            trait Hoisted: #name { #(#signatures;)* }
            impl Hoisted for #implementor { #(#hoisted)* }
            #implementation
        };
    };
    expanded.into()
}

/// Replaces the body of an asynchronous method with a call, and returns the method that it calls.
fn hoist(item: &mut ImplItem) -> Option<ImplItemFn> {
    let ImplItem::Fn(method) = item else {
        return None;
    };
    let mut lifetimes = method.sig.generics.lifetimes();
    lifetimes.find(|parameter| parameter.lifetime.ident == "async_trait")?;

    let name = format_ident!("hoisted_{}", method.sig.ident);
    let mut hoisted = method.clone();
    hoisted.sig.ident = name.clone();
    hoisted.sig.generics = parse_quote!(<'async_trait>);
    MergeLifetimes.visit_signature_mut(&mut hoisted.sig);

    let arguments = method.sig.inputs.iter().map(|input| match input {
        FnArg::Receiver(receiver) => &receiver.self_token as &dyn quote::ToTokens,
        FnArg::Typed(argument) => &argument.pat,
    });
    method.block = parse_quote!({ <Self as Hoisted>::#name(#(#arguments),*) });
    Some(hoisted)
}

/// Replaces the lifetimes that `#[async_trait]` gives to the arguments with the lifetime of the future.
struct MergeLifetimes;

impl VisitMut for MergeLifetimes {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident.to_string().starts_with("life") {
            *lifetime = parse_quote!('async_trait);
        }
    }
}
