//! Resolves conditional compilation for a partial handout: `core_only` and `without_compat` hold, and some features
//! are off. Code under a false condition goes, and a true condition loses its attribute. Other conditions stay.

use std::mem;

use proc_macro2::{TokenStream, TokenTree};
use syn::{
    Attribute, Meta, Token,
    punctuated::Punctuated,
    visit::{self, Visit},
};

use super::cuts::{self, Cuts, range};
use crate::error::{Error, Result};

const SET: [&str; 2] = ["core_only", "without_compat"];

/// The value of a condition, unless it depends on the build. `off` lists the features that no handout's build has.
pub fn evaluate(condition: &Meta, off: &[String]) -> Option<bool> {
    let name = condition.path().get_ident()?.to_string();
    let values = || arguments(condition).iter().map(|it| evaluate(it, off)).collect::<Vec<_>>();
    match (name.as_str(), condition) {
        ("feature", Meta::NameValue(pair)) => match &pair.value {
            syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(it), .. }) => off.contains(&it.value()).then_some(false),
            _ => None,
        },
        ("cfg" | "cfg_attr", _) => *values().first()?,
        ("not", _) => values().first()?.map(|value| !value),
        ("all" | "any", _) => {
            let (values, decisive) = (values(), name == "any");
            if values.contains(&Some(decisive)) {
                Some(decisive)
            } else {
                (!values.contains(&None)).then_some(!decisive)
            }
        }
        (name, _) => SET.contains(&name).then_some(true),
    }
}

fn arguments(meta: &Meta) -> Punctuated<Meta, Token![,]> {
    meta.require_list().and_then(|list| list.parse_args_with(Punctuated::parse_terminated)).unwrap_or_default()
}

/// The file `name` with its conditions resolved, or `None` if all of it goes.
pub fn resolve(name: &str, code: &str, off: &[String]) -> Result<Option<String>> {
    let is_marked = |line: &&str| {
        let is_condition = ["#[cfg", "#![cfg", "cfg!("].iter().any(|it| line.contains(it));
        let is_known = SET.iter().any(|it| line.contains(it)) || off.iter().any(|it| line.contains(&format!("{it:?}")));
        is_condition && is_known && !line.trim().starts_with("//")
    };
    if !code.lines().any(|line| is_marked(&line)) {
        return Ok(Some(code.to_owned()));
    }
    let mut resolver = Resolver { off, cuts: Cuts::new(code), is_false: false };
    resolver.visit_file(&cuts::parse(name, code)?);
    let code = (!resolver.is_false).then(|| resolver.cuts.apply());
    if let Some(line) = code.iter().flat_map(|code| code.lines()).find(is_marked) {
        let remedy = "give it an attribute of its own, outside macros";
        return Err(Error::Usage(format!("{name}: a partial handout cannot resolve `{}`; {remedy}", line.trim())));
    }
    Ok(code)
}

struct Resolver<'a> {
    off: &'a [String],
    cuts: Cuts<'a>,
    /// Whether the innermost removable node has a false condition.
    is_false: bool,
}

impl Resolver<'_> {
    fn removable<T: syn::spanned::Spanned>(&mut self, node: &T, visit: impl FnOnce(&mut Self)) {
        let outer = mem::take(&mut self.is_false);
        visit(self);
        if mem::replace(&mut self.is_false, outer) {
            self.cuts.node(range(node));
        }
    }
}

macro_rules! removable {
    ($($visit:ident: $node:ident,)*) => {$(
        fn $visit(&mut self, node: &syn::$node) {
            self.removable(node, |this| visit::$visit(this, node));
        }
    )*};
}

impl Visit<'_> for Resolver<'_> {
    removable! {
        visit_arm: Arm,
        visit_field: Field,
        visit_field_pat: FieldPat,
        visit_field_value: FieldValue,
        visit_fn_arg: FnArg,
        visit_impl_item: ImplItem,
        visit_item: Item,
        visit_stmt: Stmt,
        visit_trait_item: TraitItem,
        visit_variant: Variant,
    }

    fn visit_expr(&mut self, node: &syn::Expr) {
        let (attributes, head, list) = match node {
            syn::Expr::Array(it) => (&it.attrs, None, &it.elems),
            syn::Expr::Tuple(it) => (&it.attrs, None, &it.elems),
            syn::Expr::Call(it) => (&it.attrs, Some(&it.func), &it.args),
            syn::Expr::MethodCall(it) => (&it.attrs, Some(&it.receiver), &it.args),
            _ => return visit::visit_expr(self, node),
        };
        attributes.iter().for_each(|it| self.visit_attribute(it));
        head.into_iter().for_each(|it| self.visit_expr(it));
        list.iter().for_each(|it| self.removable(it, |this| this.visit_expr(it)));
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        let condition = call.path.is_ident("cfg").then(|| call.parse_body().ok()).flatten();
        match condition.and_then(|it| evaluate(&it, self.off)) {
            Some(holds) => self.cuts.replace(range(call), holds.to_string()),
            None => visit::visit_macro(self, call),
        }
    }

    /// Inside a macro, only a whole `mod name { … }` is recognised.
    fn visit_token_stream(&mut self, tokens: &TokenStream) {
        let tokens = Vec::from_iter(tokens.clone());
        for window in tokens.windows(5).filter(|it| matches!(&it[2], TokenTree::Ident(word) if word == "mod")) {
            let TokenTree::Group(attribute) = &window[1] else { continue };
            if syn::parse2(attribute.stream()).is_ok_and(|it| evaluate(&it, self.off) == Some(false)) {
                self.cuts.node(range(&window[0]).start..range(&window[4]).end);
            }
        }
        for token in &tokens {
            if let TokenTree::Group(group) = token {
                self.visit_token_stream(&group.stream());
            }
        }
    }

    fn visit_attribute(&mut self, attribute: &Attribute) {
        let Some(holds) = evaluate(&attribute.meta, self.off) else { return };
        match (attribute.path().is_ident("cfg"), holds) {
            (true, false) => self.is_false = true,
            (true, true) | (false, false) => _ = self.cuts.text(range(attribute)),
            (false, true) => {
                if let [_, inner] = Vec::from_iter(&arguments(&attribute.meta))[..] {
                    let (outer, inner) = (range(&attribute.meta), range(inner));
                    self.cuts.text(outer.start..inner.start);
                    self.cuts.text(inner.end..outer.end);
                }
            }
        }
    }
}
