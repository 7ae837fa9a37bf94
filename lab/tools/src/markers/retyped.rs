//! Exercises whose parameter has changed its type within an edition, and how earlier solutions still compile.

/// The change of one parameter.
pub(crate) struct Retyped {
    exercise: &'static str,
    earlier_parameter: &'static str,
    /// The statement with which the grader restores the earlier type.
    pub(crate) conversion: &'static str,
    /// The function that took the earlier type.
    earlier_callee: &'static str,
    /// The module and name of the function that takes the new type.
    callee: (&'static str, &'static str),
}

impl Retyped {
    /// The solution for the new type. A call by an imported name gets the whole path.
    pub(crate) fn upgraded(&self, code: &str) -> String {
        let (earlier, (module, name)) = (self.earlier_callee, self.callee);
        code.replace(&format!("::{earlier}"), &format!("::{name}")).replace(earlier, &format!("{module}::{name}"))
    }
}

const CHANGES: [Retyped; 1] = [Retyped {
    exercise: "peer::propose",
    earlier_parameter: "write: Write,",
    conversion: "let write = write.write; ",
    earlier_callee: "encode_write",
    callee: ("crate::entry", "encode_proposed_write"),
}];

/// How the parameter of `exercise` has changed from the student's file to the given one, if it has.
pub(crate) fn between(student: &str, given: &str, exercise: &str) -> Option<&'static Retyped> {
    let change = CHANGES.iter().find(|change| change.exercise == exercise)?;
    let is_earlier = |code| signature_of(code, exercise).contains(change.earlier_parameter);
    (is_earlier(student) && !is_earlier(given)).then_some(change)
}

/// The code between the last `fn` before an exercise and its marker.
fn signature_of(code: &str, exercise: &str) -> String {
    let marker = super::regions_in(code).iter().find(|region| region.name == exercise).map_or(0, |region| region.begin);
    let before: String = code.lines().take(marker).filter(|line| !line.trim_start().starts_with("//")).collect();
    before.rsplit("fn ").next().unwrap_or_default().to_owned()
}
