//! The copy of the tree that has the bugs, and the programs that are compiled from it.
//!
//! Invariants: the tree is copied once, so an edit during a run has no effect on it. The packages of a build do not depend
//! on the selected bugs, so cargo's features and its cache stay the same.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Command,
};

use lab_tools::bugs::{Texts, switch::Switched};

use super::catalogue::{CLUSTER, Mutant, Simulator, package_of};
use crate::{
    error::{Result, ToolError, at},
    test_project::{Program, Runner},
    tree,
};

/// The profile of everything that runs simulations. Other tests take less time than optimising them would.
const OPTIMIZED: &str = "optimized";

/// The copy. Only one command at a time has it.
pub struct Build {
    runner: Runner,
    switched: Switched,
    /// Those that a bug changes, or whose tests it names.
    packages: BTreeSet<String>,
    _scratch: tree::Scratch,
}

impl Build {
    /// Writes a copy with all these bugs.
    pub fn new(mutants: &[Mutant], correct: &Texts) -> Result<Self> {
        let scratch = tree::Scratch::claim("mutants")?;
        let switched = Switched::new(correct, mutants.iter().map(|it| (it.name.as_str(), &it.edited)))?;
        let tested = mutants.iter().flat_map(|it| &it.tests).map(|(program, _)| Ok(split(program).0.to_owned()));
        let packages = correct.keys().map(|file| package_of(file)).chain(tested).collect::<Result<_>>()?;
        let runner = Runner::in_scratch(&scratch)?.silenced();
        tree::copy_with(runner.folder(), switched.files().clone())?;
        Ok(Self { runner, switched, packages, _scratch: scratch })
    }

    /// Whether the bug needs no build of its own.
    pub fn is_switched(&self, mutant: &Mutant) -> bool {
        self.switched.has(&mutant.name)
    }

    /// Compiles every package, with these files in place of their switched versions.
    pub fn compile_with(&self, own_files: &Texts) -> Result<()> {
        for (name, switched) in self.switched.files() {
            let (file, code) = (self.runner.folder().join(name), own_files.get(name).unwrap_or(switched));
            if tree::read_if_present(&file)?.is_none_or(|present| present != code.as_bytes()) {
                tree::write(&file, code)?;
            }
        }
        self.unoptimised(["--lib".to_owned()]).map(drop)
    }

    /// Compiles these test programs, which are named like `raftstore/stores`.
    pub fn tests(&self, names: &BTreeSet<&str>) -> Result<BTreeMap<String, Program>> {
        let simulates = |name: &&str| split(name).0 == CLUSTER.package && split(name).1 != "lib";
        let (simulating, others): (Vec<&str>, Vec<&str>) = names.iter().copied().partition(simulates);
        let flags = |names: &[&str]| {
            let flag = |target| if target == "lib" { "--lib".to_owned() } else { format!("--test={target}") };
            BTreeSet::from_iter(names.iter().map(|name| flag(split(name).1)))
        };
        let mut programs = Vec::new();
        if !others.is_empty() {
            programs.extend(self.unoptimised(flags(&others))?);
        }
        if !simulating.is_empty() {
            let selection = [format!("--profile={OPTIMIZED}"), format!("--package={}", CLUSTER.package)];
            programs.extend(self.compile(selection.into_iter().chain(flags(&simulating)))?);
        }
        for program in &mut programs {
            program.variables.push(("CARGO_TARGET_DIR".to_owned(), self.runner.target().display().to_string()));
            // The control run must get the same generated cases.
            program.variables.push(("PROPTEST_RNG_SEED".to_owned(), "1".to_owned()));
            program.flags = &["--include-ignored"];
        }
        Ok(programs.into_iter().map(|program| (program.name.clone(), program)).collect())
    }

    /// Compiles a simulator, and returns the command that runs it.
    pub fn simulator(&self, Simulator { package, program }: Simulator) -> Result<Command> {
        let mut cargo = self.runner.cargo()?;
        cargo.args(["build", "--quiet", "--profile", OPTIMIZED, "--package", package, "--bin", program]);
        let output = cargo.output().map_err(at("cargo"))?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(self.explain(ToolError::DoesNotCompile { errors }).into());
        }
        let mut command = Command::new(self.runner.target().join(OPTIMIZED).join(program));
        // The traces of failed seeds go there.
        command.env("CARGO_TARGET_DIR", self.runner.target());
        Ok(command)
    }

    fn unoptimised(&self, targets: impl IntoIterator<Item = String>) -> Result<Vec<Program>> {
        self.compile(self.packages.iter().map(|package| format!("--package={package}")).chain(targets))
    }

    fn compile(&self, arguments: impl Iterator<Item = String>) -> Result<Vec<Program>> {
        Ok(self.runner.build(&Vec::from_iter(arguments)).map_err(|error| self.explain(error))?)
    }

    fn explain(&self, error: ToolError) -> ToolError {
        error.print_diagnostics();
        self.switched.blame(error)
    }
}

/// The package and the target of a test program.
fn split(program: &str) -> (&str, &str) {
    program.split_once('/').unwrap_or_default()
}
