//! Checks that each crate of the workspace depends only on the crates that ARCHITECTURE.md allows.
//! This holds for its tests and build scripts, too. A test compares the table there with [`ARROWS`].

use crate::command;
use crate::error::Error;
use serde_json::Value;
use std::collections::BTreeSet;

/// Each crate, and the crates that it may depend on.
const ARROWS: &[(&str, &[&str])] = &[
    ("quorate-raft", &[]),
    ("quorate-disk", &[]),
    ("quorate-failpoints", &["quorate-go"]),
    ("quorate-api", &["quorate-go"]),
    ("quorate-bolt", &["quorate-disk"]),
    (
        "quorate-wal",
        &["quorate-raft", "quorate-disk", "quorate-failpoints"],
    ),
    (
        "quorate-store",
        &[
            "quorate-api",
            "quorate-bolt",
            "quorate-disk",
            "quorate-failpoints",
            "quorate-go",
        ],
    ),
    (
        "quorate-node",
        &[
            "quorate-raft",
            "quorate-wal",
            "quorate-store",
            "quorate-bolt",
            "quorate-api",
            "quorate-disk",
            "quorate-failpoints",
            "quorate-go",
        ],
    ),
    ("quorate-transport", &["quorate-api"]),
    (
        "quorate",
        &[
            "quorate-node",
            "quorate-transport",
            "quorate-tls",
            "quorate-api",
            "quorate-failpoints",
            "quorate-go",
        ],
    ),
    ("quorate-tls", &["quorate-go"]),
    (
        "quorate-client",
        &["quorate-api", "quorate-tls", "quorate-go"],
    ),
    ("quorate-go", &[]),
    ("quorate-cli", &["quorate-go"]),
    (
        "quoratectl",
        &["quorate-cli", "quorate-client", "quorate-tls", "quorate-go"],
    ),
    (
        "quorate-bench",
        &["quorate-client", "quorate-api", "quorate-tls"],
    ),
    (
        "quorateutl",
        &[
            "quorate-cli",
            "quorate-go",
            "quorate-wal",
            "quorate-bolt",
            "quorate-store",
            "quorate-api",
            "quorate-disk",
        ],
    ),
    ("quorate-sim", &["quorate-node"]),
    ("xtask", &[]),
];

/// Tests of every crate may use this one, because it has a disk with errors for tests.
const TEST_DISK: &str = "quorate-disk";

pub fn run() -> Result<(), Error> {
    let (crates, violations) = check(&metadata()?)?;
    for violation in &violations {
        println!("{violation}");
    }
    println!(
        "{} crates, {} forbidden dependencies",
        crates,
        violations.len()
    );
    if violations.is_empty() {
        Ok(())
    } else {
        Err(Error::Failed(
            "a crate depends on a crate that it must not use".to_owned(),
        ))
    }
}

fn metadata() -> Result<Value, Error> {
    let text = command::output(
        command::cargo()
            .args([
                "metadata",
                "--format-version",
                "1",
                "--no-deps",
                "--offline",
            ])
            .current_dir(crate::root()),
    )?;
    serde_json::from_str(&text).map_err(|error| Error::Unexpected {
        what: "cargo metadata".to_owned(),
        text: error.to_string(),
    })
}

/// The number of crates in `metadata`, and their forbidden dependencies.
fn check(metadata: &Value) -> Result<(usize, Vec<String>), Error> {
    let unexpected = |text: &str| Error::Unexpected {
        what: "cargo metadata".to_owned(),
        text: format!("no {text}"),
    };
    let packages = metadata["packages"]
        .as_array()
        .ok_or_else(|| unexpected("packages"))?;
    let name_of = |value: &Value| value["name"].as_str().map(str::to_owned);
    let members: BTreeSet<String> = packages.iter().filter_map(name_of).collect();
    if members.len() != packages.len() {
        return Err(unexpected("name of a package"));
    }
    let mut violations = Vec::new();
    for package in packages {
        let name = name_of(package).ok_or_else(|| unexpected("name"))?;
        let Some((_, allowed)) = ARROWS.iter().find(|(from, _)| *from == name) else {
            violations.push(format!(
                "{name}: missing in the table of xtask/src/arrows.rs"
            ));
            continue;
        };
        let dependencies = package["dependencies"]
            .as_array()
            .ok_or_else(|| unexpected("dependencies"))?;
        for dependency in dependencies {
            let to = name_of(dependency).ok_or_else(|| unexpected("name of a dependency"))?;
            let in_tests = dependency["kind"] == "dev";
            let for_tests = in_tests && to == TEST_DISK;
            // A crate's tests may depend on the crate itself, to enable a feature.
            let itself = in_tests && to == name;
            if members.contains(&to) && !allowed.contains(&to.as_str()) && !for_tests && !itself {
                let kind = dependency["kind"].as_str().unwrap_or("normal");
                violations.push(format!("{name} -> {to} ({kind})"));
            }
        }
    }
    Ok((members.len(), violations))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::collections::BTreeMap;

    #[test]
    fn the_workspace_has_no_forbidden_dependencies() {
        let (crates, violations) = check(&metadata().expect("cargo metadata")).expect("its form");
        assert!(crates >= 9, "there are only {crates} crates");
        assert_eq!(violations, Vec::<String>::new());
    }

    /// The crates and what they know, as the table in ARCHITECTURE.md has it.
    fn documented_arrows() -> BTreeMap<String, BTreeSet<String>> {
        let page = std::fs::read_to_string(crate::root().join("ARCHITECTURE.md")).expect("a page");
        let package = |name: &str| match name {
            "server" => "quorate".to_owned(),
            "ctl" | "utl" => format!("quorate{name}"),
            "xtask" => name.to_owned(),
            name => format!("quorate-{name}"),
        };
        let rows = page.lines().filter_map(|line| {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            let [_, name, _, knows, _, _] = cells[..] else {
                return None;
            };
            let name = name.strip_prefix('`')?.strip_suffix('`')?;
            // In brackets is what a crate uses of the other.
            let knows = knows.split(", ").filter(|known| *known != "–");
            let knows = knows.map(|known| package(known.split(" (").next().unwrap_or(known)));
            Some((package(name), knows.collect()))
        });
        rows.collect()
    }

    #[test]
    fn the_documentation_has_the_same_table() {
        let arrows = ARROWS.iter().map(|(from, to)| {
            let to = to.iter().map(|name| (*name).to_owned());
            ((*from).to_owned(), to.collect())
        });
        let arrows: BTreeMap<String, BTreeSet<String>> = arrows.collect();
        assert_eq!(documented_arrows(), arrows);
    }

    #[test]
    fn forbidden_dependencies_are_reported() {
        let metadata = json!({"packages": [
            {"name": "quorate-raft", "dependencies": [
                {"name": "bytes", "kind": null},
                {"name": "quorate-disk", "kind": "dev"},
                {"name": "quorate-wal", "kind": null},
            ]},
            {"name": "quorate-wal", "dependencies": [{"name": "quorate-raft", "kind": null}]},
            {"name": "quorate-disk", "dependencies": [{"name": "quorate-wal", "kind": "build"}]},
            {"name": "quorate-new", "dependencies": []},
        ]});
        let (crates, violations) = check(&metadata).expect("its form");
        assert_eq!(crates, 4);
        assert_eq!(
            violations,
            [
                "quorate-raft -> quorate-wal (normal)",
                "quorate-disk -> quorate-wal (build)",
                "quorate-new: missing in the table of xtask/src/arrows.rs",
            ]
        );
    }

    #[test]
    fn the_table_has_no_cycle() {
        // In each round, remove the crates that use none of the remaining ones.
        let mut left: Vec<_> = ARROWS.to_vec();
        while !left.is_empty() {
            let names: Vec<&str> = left.iter().map(|(name, _)| *name).collect();
            let before = left.len();
            left.retain(|(_, uses)| uses.iter().any(|used| names.contains(used)));
            assert!(left.len() < before, "a cycle among {names:?}");
        }
    }
}
