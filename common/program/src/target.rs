//! The cluster that `tinykv` and `tinykv-ctl` connect to, from their flags and the environment.
//!
//! Invariants: a flag overrides its variable, and an empty variable is unset. The servers do not use this module.

use std::ffi::OsString;
use std::path::PathBuf;

const SCHEDULER_VARIABLE: &str = "TINYKV_SCHEDULER";
const CERTIFICATE_VARIABLES: [&str; 3] = ["TINYKV_CA_PATH", "TINYKV_CERT_PATH", "TINYKV_KEY_PATH"];

/// The end of both tools' `--help`.
pub const ENVIRONMENT_HELP: &str = "The environment variables TINYKV_SCHEDULER, TINYKV_KEYSPACE, TINYKV_CA_PATH, \
    TINYKV_CERT_PATH and TINYKV_KEY_PATH are the defaults of the flags with those names. An empty variable is unset.";

/// The addresses and certificates with which a tool connects.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Target {
    /// The schedulers' addresses.
    pub schedulers: Vec<String>,
    /// The CA certificates, the tool's certificate and its key. A path that was not given is empty.
    pub certificates: [PathBuf; 3],
    /// Describes each value that no flag has given.
    origins: Vec<String>,
}

impl Target {
    /// The address without the flag and the variable.
    pub const DEFAULT_SCHEDULER: &str = "127.0.0.1:2379";

    /// Completes the values of `--scheduler`, and of `--ca-path`, `--cert-path` and `--key-path`, from the environment.
    pub fn new(schedulers: &[String], certificates: [&Option<PathBuf>; 3]) -> Self {
        Self::with_environment(schedulers, certificates, |name| std::env::var_os(name))
    }

    fn with_environment(
        schedulers: &[String],
        certificates: [&Option<PathBuf>; 3],
        environment: impl Fn(&str) -> Option<OsString>,
    ) -> Self {
        let variable = |name| environment(name).filter(|value| !value.is_empty());
        let mut origins = Vec::new();
        let schedulers = match variable(SCHEDULER_VARIABLE) {
            _ if !schedulers.is_empty() => schedulers.to_vec(),
            Some(list) => {
                // Text that is not UTF-8 is rejected later as an address, instead of being ignored.
                let list = list.to_string_lossy();
                origins.push(format!("the address comes from {SCHEDULER_VARIABLE}={list}"));
                list.split(',').map(|address| address.trim().to_owned()).collect()
            }
            None => {
                origins.push(format!("the address is the default; set it with --scheduler or {SCHEDULER_VARIABLE}"));
                vec![Self::DEFAULT_SCHEDULER.to_owned()]
            }
        };
        let mut used = Vec::new();
        let certificates = std::array::from_fn(|index| {
            let name = CERTIFICATE_VARIABLES[index];
            let inherited = || variable(name).map(PathBuf::from).inspect(|_| used.push(name));
            certificates[index].clone().or_else(inherited).unwrap_or_default()
        });
        if !used.is_empty() {
            origins.push(format!("TLS is configured by {}", used.join(", ")));
        }
        Self { schedulers, certificates, origins }
    }

    /// The variables that are set, and would apply to a command without flags.
    pub fn variables_in_effect() -> Vec<&'static str> {
        let names = [SCHEDULER_VARIABLE].into_iter().chain(CERTIFICATE_VARIABLES);
        names.filter(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty())).collect()
    }

    /// A line for a failure to connect, which names the values that the command line does not show.
    pub fn note(&self) -> Option<String> {
        (!self.origins.is_empty()).then(|| format!("note: {}", self.origins.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(schedulers: &[String], cert_path: Option<&str>, variables: &[(&str, &str)]) -> Target {
        let environment = |name: &str| variables.iter().find(|(set, _)| *set == name).map(|(_, value)| value.into());
        Target::with_environment(schedulers, [&None, &cert_path.map(PathBuf::from), &None], environment)
    }

    #[test]
    fn each_flag_overrides_its_own_variable() {
        let variables = [("TINYKV_SCHEDULER", "a:1, b:2"), ("TINYKV_CA_PATH", "ca"), ("TINYKV_CERT_PATH", "cert")];
        let inherited = target(&[], None, &variables);
        assert_eq!(inherited.schedulers, ["a:1", "b:2"]);
        assert_eq!(inherited.certificates, ["ca", "cert", ""].map(PathBuf::from));
        assert!(inherited.note().unwrap().contains("TINYKV_SCHEDULER=a:1, b:2"));

        let given = target(&["c:3".to_owned()], Some("own"), &variables);
        assert_eq!(given.schedulers, ["c:3"]);
        assert_eq!(given.certificates, ["ca", "own", ""].map(PathBuf::from));
        assert_eq!(given.note().unwrap(), "note: TLS is configured by TINYKV_CA_PATH");
    }

    #[test]
    fn an_empty_variable_is_unset() {
        let variables = [("TINYKV_SCHEDULER", ""), ("TINYKV_KEY_PATH", "")];
        assert_eq!(target(&[], None, &variables).schedulers, [Target::DEFAULT_SCHEDULER]);
        assert_eq!(target(&["c:3".to_owned()], None, &variables).note(), None);
    }
}
