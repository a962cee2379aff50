//! Generates the reference page of the commands.

use std::fmt::Write as _;

use clap::Command;

use super::help::{EXIT_STATUS, TASKS, command};

/// Appends the help of a command and of its subcommands.
fn describe(page: &mut String, parent: &str, command: &Command) {
    let name = format!("{parent} {}", command.get_name());
    let mut own = command
        .clone()
        .bin_name(&name)
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .term_width(120);
    let _ = writeln!(page, "\n### {name}\n\n```text");
    for line in own.render_long_help().to_string().trim_end().lines() {
        let _ = writeln!(page, "{}", line.trim_end());
    }
    page.push_str("```\n");
    command.get_subcommands().for_each(|inner| describe(page, &name, inner));
}

#[test]
fn reference_of_commands_is_current() {
    let kodo = command()
        .mut_subcommands(|command| command.mut_args(|option| option.hide_env_values(true)));
    let mut page = format!(
        "# Commands\n\nEvery command accepts the options that [find the cluster](../operate/daily.md#finding-the-cluster).\n\n{EXIT_STATUS}\n"
    );
    for (task, rows) in TASKS {
        let _ = writeln!(page, "\n## {task}");
        for name in rows.iter().flat_map(|(names, _)| names.split(", ")) {
            describe(&mut page, "kodo", kodo.find_subcommand(name).unwrap());
        }
    }
    kodo_tests_support::reference::assert_current("commands.md", &page);
}
