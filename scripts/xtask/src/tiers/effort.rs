//! How much of a part runs: fills in the placeholders that the head of `tests/tiers.toml` describes.
//!
//! Invariant: a commit always gets the same seeds and samples, so a run can be repeated, and runs on different commits
//! add up.

/// The budget of the whole run, and that of the short form, in percent.
const USUAL_BUDGET: u64 = 100;
const SHORT_BUDGET: u64 = 10;
/// So many digits of a commit are its seed. Simulators multiply seeds, so these stay far below 2^64.
const SEED_DIGITS: usize = 7;

/// The seed of a commit. Outside a repository, `commit` is empty and the seed is 0.
pub fn seed_of(commit: &str) -> u64 {
    commit.get(..SEED_DIGITS).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

/// The choices of one run.
#[derive(Clone)]
pub struct Effort {
    pub is_short: bool,
    /// The size of each search, in percent of its usual size.
    budget: u64,
    seed: u64,
    /// The ids of the guided projects.
    projects: Vec<String>,
}

impl Effort {
    pub fn new(is_short: bool, budget: Option<u64>, seed: u64, projects: Vec<String>) -> Self {
        Self { is_short, budget: budget.unwrap_or(if is_short { SHORT_BUDGET } else { USUAL_BUDGET }), seed, projects }
    }

    /// The whole run with the same seed.
    pub fn whole(&self) -> Self {
        Self { is_short: false, budget: USUAL_BUDGET, ..self.clone() }
    }

    /// Whether the whole run includes this one.
    pub fn is_within_whole(&self) -> bool {
        self.budget <= USUAL_BUDGET
    }

    /// The text without placeholders. It is empty if this run leaves it out.
    pub fn fill(&self, text: &str) -> Result<String, String> {
        let text = match text.strip_prefix("{whole} ") {
            Some(_) if self.is_short => return Ok(String::new()),
            rest => rest.unwrap_or(text),
        };
        let Some((before, rest)) = text.split_once('{') else { return Ok(text.to_owned()) };
        let invalid = || format!("`{text}` has an invalid placeholder; the head of the file lists them");
        let (placeholder, after) = rest.split_once('}').ok_or_else(invalid)?;
        let value = self.value_of(&Vec::from_iter(placeholder.split(' '))).ok_or_else(invalid)?;
        Ok(format!("{before}{value}{}", self.fill(after)?))
    }

    fn value_of(&self, placeholder: &[&str]) -> Option<String> {
        let scaled = |usual: &str| Some((usual.parse::<u64>().ok()? * self.budget).div_ceil(USUAL_BUDGET));
        match placeholder {
            ["seed"] => Some(self.seed.to_string()),
            ["seeds", usual] => Some(format!("{}..{}", self.seed, self.seed + scaled(usual)?)),
            ["count", usual] => Some(scaled(usual)?.to_string()),
            ["project"] => self.sample(&self.projects),
            ["sample", choices @ ..] => self.sample(choices),
            _ => None,
        }
    }

    fn sample(&self, choices: &[impl ToString]) -> Option<String> {
        let chosen = choices.iter().zip(0..).find(|(_, at)| *at == self.seed % choices.len() as u64)?.0;
        Some(if self.is_short { chosen.to_string() } else { String::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_follow_the_commit_and_the_budget_and_only_the_short_form_samples() {
        let fill = |is_short, budget, commit| {
            let effort = Effort::new(is_short, budget, seed_of(commit), vec!["1".to_owned(), "2aa".to_owned()]);
            ["{seeds 50} {count 3} {seed}", "A={sample a b c} B={project}", "{whole} slow {count 1}"]
                .map(|text| effort.fill(text).unwrap())
        };
        assert_eq!(fill(false, None, "0000010f"), ["16..66 3 16", "A= B=", "slow 1"]);
        assert_eq!(fill(false, Some(200), ""), ["0..100 6 0", "A= B=", "slow 2"]);
        assert_eq!(fill(true, None, "0000010f"), ["16..21 1 16", "A=b B=1", ""]);
        assert_eq!(fill(true, Some(100), "0000011f+changes"), ["17..67 3 17", "A=c B=2aa", ""]);
    }

    #[test]
    fn a_misspelt_placeholder_is_an_error() {
        for text in ["{sedes 5}", "{seeds}", "{count many}", "{sample}", "{seed", "make {whole}"] {
            assert!(Effort::new(false, None, 0, Vec::new()).fill(text).unwrap_err().contains(text), "{text}");
        }
    }
}
