//! `#[virtual_clock_test]`, and `#[boxed_async]`: async methods in traits that are used as `dyn`.
//!
//! The crate `async-trait` gives each reference a lifetime with a `where` clause. Under such clauses the compiler cannot reuse
//! its proofs that types are `Send`, and repeats them for all that a node holds, in every method. Here all references
//! share one lifetime, which needs no clause. Traits of other libraries still need `async-trait`.

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident};
use syn::{
    Block, FnArg, ImplItem, Item, Lifetime, ParenthesizedGenericArguments, Receiver, ReceiverKind, ReturnType,
    Signature, Stmt, TraitItem, Type, TypeFnPtr, TypeReference, parse_macro_input, parse_quote,
    visit_mut::{self, VisitMut},
};

/// On a trait and on each of its implementations, it turns `async fn f(&self, a: &A) -> R` into
/// `fn f<'call>(&'call self, a: &'call A) -> Pin<Box<dyn Future<Output = R> + Send + 'call>>`.
#[proc_macro_attribute]
pub fn boxed_async(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = parse_macro_input!(item as Item);
    match &mut item {
        Item::Trait(declaration) => {
            for member in &mut declaration.items {
                if let TraitItem::Fn(method) = member {
                    box_method(&mut method.sig, method.default.as_mut());
                }
            }
        }
        Item::Impl(implementation) => {
            for member in &mut implementation.items {
                if let ImplItem::Fn(method) = member {
                    box_method(&mut method.sig, Some(&mut method.block));
                }
            }
        }
        other => return syn::Error::new_spanned(other, "expected a trait or an `impl`").to_compile_error().into(),
    }
    item.into_token_stream().into()
}

/// Makes a test of an `async fn`, which runs with the virtual clock of `millpond_env::testing::time`.
#[proc_macro_attribute]
pub fn virtual_clock_test(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut test = parse_macro_input!(item as syn::ItemFn);
    test.sig.asyncness = None;
    test.attrs.push(parse_quote!(#[test]));
    let body = &test.block;
    test.block = parse_quote!({ ::millpond_env::testing::time::with_virtual_clock(async #body) });
    test.into_token_stream().into()
}

fn box_method(signature: &mut Signature, body: Option<&mut Block>) {
    if signature.asyncness.take().is_none() {
        return;
    }
    NameLifetimes.visit_signature_mut(signature);
    signature.generics.params.insert(0, parse_quote!('call));
    let output: Type = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => (**output).clone(),
    };
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'call>>);
    let Some(body) = body else { return };
    let bindings = move_arguments(signature);
    let statements = &body.stmts;
    body.stmts = parse_quote! {
        Box::pin(async move {
            // An async block takes its type from the first `return`. Later values are coerced to that.
            if let Some(output) = None::<#output> {
                #[allow(unreachable_code)]
                return output;
            }
            #(#bindings)*
            #(#statements)*
        })
    };
}

/// Returns the statements by which the future owns each argument until it ends, as that of an `async fn` does.
fn move_arguments(signature: &mut Signature) -> Vec<Stmt> {
    let mut bindings = Vec::new();
    for (position, argument) in signature.inputs.iter_mut().enumerate() {
        match argument {
            FnArg::Receiver(Receiver { self_token, .. }) => bindings.push(parse_quote!(let _ = &#self_token;)),
            FnArg::Typed(argument) => {
                let name = format_ident!("argument_{position}");
                let pattern = std::mem::replace(&mut *argument.pat, parse_quote!(#name));
                bindings.push(parse_quote!(let _ = &#name;));
                bindings.push(parse_quote!(let #pattern = #name;));
            }
        }
    }
    bindings
}

/// Replaces the elided lifetimes of a signature by `'call`.
struct NameLifetimes;

impl VisitMut for NameLifetimes {
    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert_with(|| parse_quote!('call));
        }
        visit_mut::visit_receiver_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('call));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('call);
        }
    }

    // The lifetimes in `Fn(&A)` and `fn(&A)` belong to the calls of that function.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {}

    fn visit_type_fn_ptr_mut(&mut self, _: &mut TypeFnPtr) {}
}
