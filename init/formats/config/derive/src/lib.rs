//! `#[derive(Documented)]`: makes the doc comments of a table's struct and of its fields available
//! as constants. The JSON Schema and the reference of the cluster file are made from them.

use proc_macro::{Delimiter, TokenStream, TokenTree};

/// Implements the trait `Documented` of `kodo-config`, for a struct with named fields and no
/// generics.
#[proc_macro_derive(Documented)]
pub fn documented(input: TokenStream) -> TokenStream {
    let tokens: Vec<_> = input.into_iter().collect();
    let [head @ .., TokenTree::Ident(name), TokenTree::Group(body)] = &tokens[..] else {
        panic!("only a struct with named fields and no generics can be `Documented`")
    };
    let body: Vec<_> = body.stream().into_iter().collect();
    // A comma inside a type's `<>` makes a part without comments, which is skipped.
    let fields = body.split(|token| is(token, ',')).filter_map(|field| {
        let name = field.split(|token| is(token, ':')).next()?.last()?;
        let lines = doc_lines(field);
        (!lines.is_empty()).then(|| format!("(\"{name}\", &[{lines}]),"))
    });
    let code = format!(
        "impl crate::shared::table::Documented for {name} {{
            const TABLE: crate::shared::table::DocComment = &[{}];
            const KEYS: &'static [(&'static str, crate::shared::table::DocComment)] = &[{}];
        }}",
        doc_lines(head),
        fields.collect::<String>()
    );
    code.parse().expect("valid Rust")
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
