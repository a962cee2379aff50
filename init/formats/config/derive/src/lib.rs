//! `#[derive(Documented)]`: gives the code the doc comments and the types of a table's fields. The
//! JSON Schema and the reference of the cluster file are made from them.

use proc_macro::{Delimiter, TokenStream, TokenTree};

const SCHEMA: &str = "crate::shared::schema";

/// Implements the trait `Documented` of `kodo-config`, for a struct with named fields and no
/// generics.
#[proc_macro_derive(Documented)]
pub fn documented(input: TokenStream) -> TokenStream {
    let tokens: Vec<_> = input.into_iter().collect();
    let [head @ .., TokenTree::Ident(name), TokenTree::Group(body)] = &tokens[..] else {
        panic!("only a struct with named fields and no generics can be `Documented`")
    };
    let body: Vec<_> = body.stream().into_iter().collect();
    let mut depth = 0;
    let ends_field = |token: &TokenTree| {
        depth += i32::from(is(token, '<')) - i32::from(is(token, '>'));
        depth == 0 && is(token, ',')
    };
    let keys: String = body.split(ends_field).filter_map(key).collect();
    let code = format!(
        "impl {SCHEMA}::Documented for {name} {{
            const TABLE: {SCHEMA}::DocComment = &[{}];
            fn keys() -> Vec<(&'static str, {SCHEMA}::DocComment, {SCHEMA}::Values)> {{
                vec![{keys}]
            }}
        }}",
        doc_lines(head),
    );
    code.parse().expect("valid Rust")
}

/// The name, the doc comment and the values of a field, as an expression with a comma.
fn key(field: &[TokenTree]) -> Option<String> {
    let colon = field.iter().position(|token| is(token, ':'))?;
    let name = field[..colon].last()?;
    let of_type: TokenStream = field[colon + 1..].iter().cloned().collect();
    let values = format!("<{of_type} as {SCHEMA}::KeyType>::values()");
    Some(format!("(\"{name}\", &[{}], {values}),", doc_lines(field)))
}

fn is(token: &TokenTree, punctuation: char) -> bool {
    matches!(token, TokenTree::Punct(found) if found.as_char() == punctuation)
}

/// The string literals of the `#[doc = "..."]` attributes, each followed by a comma.
fn doc_lines(tokens: &[TokenTree]) -> String {
    let mut lines = String::new();
    for token in tokens {
        if let TokenTree::Group(attribute) = token
            && attribute.delimiter() == Delimiter::Bracket
            && let [name, _, text] = &attribute.stream().into_iter().collect::<Vec<_>>()[..]
            && name.to_string() == "doc"
        {
            lines += &format!("{text},");
        }
    }
    lines
}
