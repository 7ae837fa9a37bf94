//! Finds the mutants of one source file: small syntactic changes inside its exercises.
//!
//! Macro arguments are never parsed, so log messages, assertions and formatted error text have no mutants.

use std::{collections::BTreeMap, ops::Range};

use syn::{
    Arm, BinOp, Block, Expr, ExprBinary, ExprIf, ExprMatch, ExprStruct, Lit, Pat, Stmt, UnOp,
    spanned::Spanned,
    visit::{self, Visit},
};

use crate::markers::Region;

/// Macros that only log or assert.
const PASSIVE_MACROS: [&str; 11] =
    ["trace", "debug", "info", "warn", "error", "crit", "assert", "assert_eq", "assert_ne", "invariant", "panic"];

/// The longest quotation of code in the description of a change, in characters.
const QUOTED: usize = 90;

/// One change to one exercise. All ranges are byte offsets in the file.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// The exercise, as an index into the file's regions.
    pub region: usize,
    /// The line of the change; the first line is 1.
    pub line: usize,
    /// The change in words. It is unique within the exercise, and does not depend on comments or line numbers.
    pub change: String,
    /// The code that is replaced.
    pub range: Range<usize>,
    /// The code that replaces it.
    pub replacement: String,
    /// The body of the enclosing function.
    pub function: Range<usize>,
    /// How the change is switched on at run time.
    pub switch: Switch,
}

/// How a mutant is compiled next to the original code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Switch {
    /// As an alternative to the replaced expression.
    Expression,
    /// As an alternative to the replaced statement.
    Statement,
    /// As an alternative to the whole function body. This suits any change, but takes longest to compile.
    Function,
    /// The condition is evaluated, and then overridden with this value.
    Force(bool),
    /// A condition with a `let` gets one more operand, which is false.
    FailLet,
}

/// The mutants of the exercises `regions` of a file, in source order.
pub fn mutants_of(text: &str, regions: &[Region]) -> syn::Result<Vec<Mutant>> {
    let mut finder = Finder { text, regions, function: None, mutants: Vec::new() };
    finder.visit_file(&syn::parse_file(text)?);
    let mut mutants = finder.mutants;
    mutants.sort_by_key(|mutant| mutant.range.start);
    let mut seen = BTreeMap::new();
    for mutant in &mut mutants {
        let count = seen.entry((mutant.region, mutant.change.clone())).or_insert(0);
        *count += 1;
        if *count > 1 {
            mutant.change.push_str(&format!(" #{count}"));
        }
    }
    Ok(mutants)
}

/// Code on one line, without its `//` comments.
pub fn normalized(code: &str) -> String {
    let words = code.lines().flat_map(|line| {
        let outside_string = |at: &usize| line[..*at].matches('"').count().is_multiple_of(2);
        let comment = line.match_indices("//").map(|(at, _)| at).find(outside_string);
        line[..comment.unwrap_or(line.len())].split_whitespace()
    });
    words.collect::<Vec<_>>().join(" ").replace(" .", ".").replace(",..", ", ..")
}

struct Finder<'a> {
    text: &'a str,
    regions: &'a [Region],
    function: Option<Range<usize>>,
    mutants: Vec<Mutant>,
}

fn range_of(node: &impl Spanned) -> Range<usize> {
    node.span().byte_range()
}

impl<'a> Finder<'a> {
    fn code(&self, node: &impl Spanned) -> &'a str {
        &self.text[range_of(node)]
    }

    fn quote(&self, node: &impl Spanned) -> String {
        let code = normalized(self.code(node));
        match code.char_indices().nth(QUOTED) {
            Some((end, _)) => format!("`{}...`", &code[..end]),
            None => format!("`{code}`"),
        }
    }

    /// Records a mutant if `node` is inside an exercise and a function.
    fn add(&mut self, node: &impl Spanned, replacement: String, switch: Switch, change: String) {
        let (line, last) = (node.span().start().line, node.span().end().line);
        let region = self.regions.iter().position(|region| region.begin + 1 < line && last <= region.end);
        if let (Some(region), Some(function)) = (region, self.function.clone()) {
            self.mutants.push(Mutant { region, line, change, range: range_of(node), replacement, function, switch });
        }
    }

    fn function_body(&mut self, body: &Block) {
        let outer = self.function.replace(range_of(body));
        self.visit_block(body);
        self.function = outer;
    }

    fn force(&mut self, condition: &Expr, value: bool) {
        let replacement = format!("(({}) {} {value})", self.code(condition), if value { "||" } else { "&&" });
        self.add(condition, replacement, Switch::Force(value), format!("force {} to {value}", self.quote(condition)));
    }

    fn if_expression(&mut self, node: &ExprIf) {
        let condition = &*node.cond;
        if has_let(condition) {
            let change = format!("force {} to false", self.quote(condition));
            self.add(condition, format!("{} && false", self.code(condition)), Switch::FailLet, change);
            for operand in operands(condition).into_iter().filter(|operand| !has_let(operand)) {
                self.force(operand, true);
            }
        } else {
            self.force(condition, true);
            self.force(condition, false);
        }
        // Without other statements, deleting the jump is the same as forcing the condition to false.
        if let [before @ .., jump @ Stmt::Expr(expr, _)] = &node.then_branch.stmts[..]
            && is_jump(expr)
            && !before.iter().all(is_passive)
        {
            self.add(jump, String::new(), Switch::Function, format!("delete {}", self.quote(jump)));
        }
    }

    fn binary(&mut self, node: &ExprBinary) {
        let (left, operator, right) = (self.code(&node.left), self.code(&node.op), self.code(&node.right));
        for other in replacements_of(operator) {
            let change = format!("replace {operator} with {other} in {}", self.quote(node));
            self.add(node, format!("(({left}) {other} ({right}))"), Switch::Expression, change);
        }
    }

    fn match_expression(&mut self, node: &ExprMatch) {
        let is_wildcard = |arm: &Arm| matches!(arm.pat, Pat::Wild(_));
        for arm in &node.arms {
            let (pattern, guard) = match &arm.pat {
                Pat::Guard(guarded) => (self.quote(&guarded.pat), Some(&guarded.guard)),
                pattern => (self.quote(pattern), None),
            };
            if let Some(guard) = guard {
                self.force(guard, true);
                self.force(guard, false);
            } else if !is_wildcard(arm) && node.arms.iter().any(is_wildcard) {
                self.add(arm, String::new(), Switch::Function, format!("delete the arm {pattern}"));
            }
            if is_action(&arm.body) {
                self.add(&arm.body, "()".to_owned(), Switch::Expression, format!("do nothing in the arm {pattern}"));
            }
        }
    }

    /// Leaves out one field at a time, so that it comes from the `..base`.
    fn struct_fields(&mut self, node: &ExprStruct) {
        let whole = range_of(node);
        for field in node.fields.pairs() {
            let deleted = range_of(&field);
            let replacement = [&self.text[whole.start..deleted.start], &self.text[deleted.end..whole.end]].concat();
            let change =
                format!("delete the field {} of {}", self.quote(&field.value().member), self.quote(&node.path));
            self.add(node, replacement, Switch::Expression, change);
        }
    }
}

impl Visit<'_> for Finder<'_> {
    fn visit_item_fn(&mut self, node: &syn::ItemFn) {
        if node.sig.constness.is_none() {
            self.function_body(&node.block);
        }
    }

    fn visit_impl_item_fn(&mut self, node: &syn::ImplItemFn) {
        if node.sig.constness.is_none() {
            self.function_body(&node.block);
        }
    }

    // Constants, types and patterns cannot be switched at run time, but a pattern's guard can.
    fn visit_item_const(&mut self, _: &syn::ItemConst) {}
    fn visit_type(&mut self, _: &syn::Type) {}
    fn visit_pat(&mut self, node: &Pat) {
        if let Pat::Guard(guarded) = node {
            self.visit_expr(&guarded.guard);
        }
    }

    fn visit_stmt(&mut self, node: &Stmt) {
        if is_passive(node) {
            return;
        }
        let is_deletable = match node {
            Stmt::Expr(Expr::ForLoop(_) | Expr::While(_), _) => true,
            // Such a statement exists for the effect of its condition.
            Stmt::Expr(Expr::If(branch), _) => has_passive_branches(branch),
            Stmt::Expr(expr, semicolon) => semicolon.is_some() && !is_jump(expr),
            _ => false,
        };
        if is_deletable {
            self.add(node, String::new(), Switch::Statement, format!("delete {}", self.quote(node)));
        }
        visit::visit_stmt(self, node);
    }

    fn visit_expr(&mut self, node: &Expr) {
        match node {
            Expr::If(branch) if has_passive_branches(branch) => return,
            Expr::If(branch) => self.if_expression(branch),
            Expr::Binary(binary) if !has_let(node) => self.binary(binary),
            Expr::Match(choice) => self.match_expression(choice),
            Expr::Struct(literal) if literal.rest.is_some() => self.struct_fields(literal),
            Expr::Unary(unary) if matches!(unary.op, UnOp::Not(_) | UnOp::Neg(_)) => {
                let change = format!("delete {} in {}", self.code(&unary.op), self.quote(node));
                self.add(node, format!("({})", self.code(&unary.expr)), Switch::Expression, change);
            }
            Expr::Lit(syn::ExprLit { lit: Lit::Bool(literal), .. }) => {
                let line = self.text.lines().nth(literal.span.start().line - 1).unwrap_or_default();
                let change = format!("replace {} with {} in `{}`", literal.value, !literal.value, normalized(line));
                self.add(node, (!literal.value).to_string(), Switch::Expression, change);
            }
            Expr::MethodCall(call) => {
                if let Some(other) = opposite_of(&call.method.to_string()) {
                    let (whole, name) = (range_of(node), range_of(&call.method));
                    let code = [&self.text[whole.start..name.start], other, &self.text[name.end..whole.end]].concat();
                    let change = format!("replace {} with {other} in {}", call.method, self.quote(node));
                    self.add(node, code, Switch::Expression, change);
                }
            }
            _ => {}
        }
        visit::visit_expr(self, node);
    }
}

/// The replacements of cargo-mutants, and the off-by-one variants of `<=` and `>=`.
fn replacements_of(operator: &str) -> &'static [&'static str] {
    match operator {
        "==" => &["!="],
        "!=" => &["=="],
        "<" => &["<=", "==", ">"],
        ">" => &[">=", "==", "<"],
        "<=" => &["<", ">"],
        ">=" => &[">", "<"],
        "&&" => &["||"],
        "||" => &["&&"],
        "+" => &["-", "*"],
        "-" | "*" => &["+", "/"],
        "/" => &["%", "*"],
        "%" => &["/", "+"],
        "+=" => &["-=", "*="],
        "-=" | "*=" => &["+=", "/="],
        "/=" => &["%=", "*="],
        "%=" => &["/=", "+="],
        "&" => &["|", "^"],
        "|" => &["&", "^"],
        "^" => &["|", "&"],
        "&=" => &["|=", "^="],
        "|=" => &["&=", "^="],
        "^=" => &["|=", "&="],
        "<<" => &[">>"],
        ">>" => &["<<"],
        _ => &[],
    }
}

fn opposite_of(method: &str) -> Option<&'static str> {
    const PAIRS: [[&str; 2]; 3] = [["min", "max"], ["min_by", "max_by"], ["min_by_key", "max_by_key"]];
    PAIRS.iter().find_map(|pair| Some(pair[1 - pair.iter().position(|name| *name == method)?]))
}

/// The operands of a chain of `&&`.
fn operands(condition: &Expr) -> Vec<&Expr> {
    match condition {
        Expr::Binary(ExprBinary { left, op: BinOp::And(_), right, .. }) => [operands(left), operands(right)].concat(),
        other => vec![other],
    }
}

fn has_let(condition: &Expr) -> bool {
    operands(condition).iter().any(|operand| matches!(operand, Expr::Let(_)))
}

fn is_jump(expr: &Expr) -> bool {
    matches!(expr, Expr::Return(_) | Expr::Break(_) | Expr::Continue(_))
}

/// Whether the body of a match arm may be there for its effect. The compiler rejects the mutant if its value is needed.
fn is_action(body: &Expr) -> bool {
    matches!(body, Expr::MethodCall(_) | Expr::Assign(_) | Expr::Binary(_) | Expr::Try(_)) && !is_metric(body)
}

/// Whether a statement only logs, asserts or updates a metric.
fn is_passive(statement: &Stmt) -> bool {
    let is_listed = |call: &syn::Macro| PASSIVE_MACROS.iter().any(|name| call.path.is_ident(name));
    match statement {
        Stmt::Macro(statement) => is_listed(&statement.mac),
        Stmt::Expr(Expr::Macro(expr), _) => is_listed(&expr.mac),
        Stmt::Expr(Expr::If(branch), _) => {
            let calls =
                |expr: &Expr| matches!(expr, Expr::Let(binding) if matches!(*binding.expr, Expr::MethodCall(_)));
            has_passive_branches(branch) && !calls(&branch.cond)
        }
        Stmt::Expr(expr, _) => is_metric(expr),
        _ => false,
    }
}

fn has_passive_branches(branch: &ExprIf) -> bool {
    branch.else_branch.is_none() && branch.then_branch.stmts.iter().all(is_passive)
}

/// Whether the expression is a chain of calls and fields through `metrics`.
fn is_metric(expr: &Expr) -> bool {
    match expr {
        Expr::MethodCall(call) => call.method == "metrics" || is_metric(&call.receiver),
        Expr::Field(field) => {
            matches!(&field.member, syn::Member::Named(name) if name == "metrics") || is_metric(&field.base)
        }
        Expr::Path(path) => path.path.is_ident("metrics"),
        _ => false,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::markers::regions_in;

    /// A file whose only exercise is `code`, and its mutants.
    pub fn exercise(signature: &str, code: &str) -> (String, Vec<Mutant>) {
        let (begin, end) = ("// lab:begin 1 f hint=\"é\"", "// lab:end");
        let text = format!("fn given() -> bool {{ 1 < 2 }}\n{signature} {{\n{begin}\n{code}\n{end}\n}}\n");
        let mutants = mutants_of(&text, &regions_in(&text)).unwrap();
        (text, mutants)
    }

    fn changes(code: &str) -> Vec<String> {
        exercise("fn f()", code).1.into_iter().map(|mutant| mutant.change).collect()
    }

    #[test]
    fn operators_conditions_and_statements_are_mutated_only_inside_exercises() {
        let expected = [
            "force `a <= b.min(c)` to true",
            "force `a <= b.min(c)` to false",
            "replace <= with < in `a <= b.min(c)`",
            "replace <= with > in `a <= b.min(c)`",
            "replace min with max in `b.min(c)`",
            "delete `go(!d);`",
            "delete ! in `!d`",
            "delete `return;`",
        ];
        assert_eq!(changes("if a <= b.min(c) { go(!d); return; }"), expected);
    }

    #[test]
    fn arms_guards_and_fields_are_mutated() {
        let expected = [
            "force `!g` to true",
            "force `!g` to false",
            "delete ! in `!g`",
            "delete the arm `B`",
            "do nothing in the arm `B`",
            "delete the field `x` of `S`",
            "replace true with false in `x: true,`",
        ];
        assert_eq!(changes("match v { A if !g => {} B => s.go(), _ => S {\nx: true,\n..s } }"), expected);
    }

    #[test]
    fn logging_metrics_and_assertions_have_no_mutants() {
        let code = "info!(log, \"a\"; \"b\" => c + 1); self.metrics.sent.add(n + 1); assert!(a < b);
            if a != b { panic!(\"no\"); } if a == b { router.metrics().lost.inc(); }";
        assert_eq!(changes(code), [""; 0]);
    }

    #[test]
    fn a_description_ignores_comments_and_is_unique() {
        assert_eq!(
            changes("a\n// why\n.go(\"//\"); // why\na.go(\"//\");"),
            ["delete `a.go(\"//\");`", "delete `a.go(\"//\");` #2"]
        );
    }
}
