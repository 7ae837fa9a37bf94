//! The generator's rules for declarations that extend a released message or enum; see `extpb.proto`.
//!
//! Invariant: a type and all its extensions use each number at most once, except to extend a nested message.

use std::collections::BTreeMap;

use protox::prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor};

use crate::error::{Error, Result};

/// The package whose types are non-exhaustive.
pub const PACKAGE: &str = "extpb";

/// Fails if an extension names an unknown type, or uses a number that is taken.
pub fn check_numbers(pool: &DescriptorPool) -> Result<()> {
    let messages = pool.all_messages().map(|it| (it.full_name().to_owned(), bases(&it.parent_file(), it.path())));
    let enums = pool.all_enums().map(|it| (it.full_name().to_owned(), bases(&it.parent_file(), it.path())));
    let mut owners = BTreeMap::new();
    for (name, bases) in messages.chain(enums) {
        for base in bases {
            owners.extend(numbers(pool, &base)?.into_iter().map(|number| ((base.clone(), number), base.clone())));
            for number in numbers(pool, &name)? {
                if extends_nested(pool, &name, &base, number) {
                    continue;
                }
                if let Some(owner) = owners.insert((base.clone(), number), name.clone()) {
                    return Err(Error::Protobuf(format!("{name} and {owner} both use {number}; choose a free number")));
                }
            }
        }
    }
    Ok(())
}

/// Whether the field `number` of an extension extends the message in the same field of its base. A repeated field
/// cannot be extended, because a second occurrence would be another element.
fn extends_nested(pool: &DescriptorPool, extension: &str, base: &str, number: i64) -> bool {
    let nested = |outer: &str| -> Option<MessageDescriptor> {
        let field = pool.get_message_by_name(outer)?.get_field(number.try_into().ok()?)?;
        field.kind().as_message().filter(|_| !field.is_list() && !field.is_map()).cloned()
    };
    nested(extension).zip(nested(base)).is_some_and(|(extension, base)| {
        bases(&extension.parent_file(), extension.path()).iter().any(|name| name == base.full_name())
    })
}

/// The types that the comment line "Extends A, B." above a declaration names.
fn bases(file: &FileDescriptor, path: &[i32]) -> Vec<String> {
    let locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let lines = locations.filter(|it| it.path == path).flat_map(|it| it.leading_comments().lines());
    let lists = lines.filter_map(|line| line.trim().strip_prefix("Extends "));
    lists.flat_map(|list| list.trim_end_matches('.').split(", ")).map(str::to_owned).collect()
}

/// The numbers of a message or an enum, without the 0 that every enum must have.
fn numbers(pool: &DescriptorPool, name: &str) -> Result<Vec<i64>> {
    if let Some(message) = pool.get_message_by_name(name) {
        return Ok(message.fields().map(|field| field.number().into()).collect());
    }
    let unknown = || Error::Protobuf(format!("cannot extend the unknown type {name}; write it as PACKAGE.Name"));
    let found = pool.get_enum_by_name(name).ok_or_else(unknown)?;
    Ok(found.values().map(|value| value.number().into()).filter(|number| *number != 0).collect())
}

/// The implementations of `proto::OneOf` for the messages of [`PACKAGE`] that have a `oneof`.
pub fn one_of_impls(pool: &DescriptorPool) -> String {
    let mut code = String::new();
    for message in pool.all_messages().filter(|it| it.package_name() == PACKAGE && it.oneofs().next().is_some()) {
        let (name, members) = (message.name(), Vec::from_iter(message.fields().map(|field| field.number())));
        code += &format!("impl crate::OneOf for {name} {{ const MEMBERS: &[u32] = &{members:?}; }}\n");
    }
    code
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(extensions: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let source = "syntax = 'proto3'; package p; message M { bool a = 1; } enum E { Z = 0; A = 1; }\n";
        std::fs::write(directory.path().join("p.proto"), source.to_owned() + extensions).unwrap();
        let mut compiler = protox::Compiler::new([directory.path()]).unwrap();
        let pool = compiler.include_source_info(true).open_file("p.proto").unwrap().descriptor_pool();
        check_numbers(&pool).map_or_else(|error| error.to_string(), |()| "ok".to_owned())
    }

    #[test]
    fn a_number_is_shared_only_to_extend_a_singular_nested_message() {
        let types = "message Outer { M one = 1; repeated M many = 2; }\n// Extends p.M.\nmessage X { bool b = 2; }\n";
        let with = |field: &str| check(&format!("{types}// Extends p.Outer.\nmessage Y {{ {field}; }}"));
        assert_eq!(with("X one = 1"), "ok");
        for field in ["M one = 1", "repeated X one = 1", "X many = 2", "bool one = 1"] {
            assert!(with(field).contains("both use"), "{field}");
        }
    }

    #[test]
    fn an_extension_needs_a_known_base_and_free_numbers() {
        let free = "// Extends p.M.\nmessage X { bool b = 2; }\n// Extends p.E.\nenum F { Y = 0; B = 2; }\n";
        assert_eq!(check(free), "ok");
        for (extension, expected) in [
            ("// Extends p.M.\nmessage N { bool c = 1; }", "p.N and p.M both use 1"),
            ("// Extends p.M.\nmessage N { bool c = 2; }", "p.N and p.X both use 2"),
            ("// Extends p.E.\nenum G { W = 0; C = 1; }", "p.G and p.E both use 1"),
            ("// Extends M.\nmessage N {}", "unknown type M"),
        ] {
            let outcome = check(&format!("{free}{extension}"));
            assert!(outcome.contains(expected), "{outcome}");
        }
    }
}
