//! Reads a file of nftables: the output of `nft list ruleset`, or a script such as `nftables.conf`.

mod rule;
mod syntax;
mod values;

use std::collections::BTreeMap;

use syntax::{Item, Statement};

use super::{RULES_MAX, hook, incomplete};
use crate::model::draft::Draft;
use crate::model::firewall::{Chain, Hook};
use crate::model::names::{is_in, shorten};
use crate::model::note::{ImportFault, Importance, SourceLocation};
use crate::read::tree::FileTree;
use crate::read::{File, text};

const FAMILIES: &str = "ip ip6 inet arp bridge netdev";
/// Limit of included files.
const INCLUDES: usize = 256;
/// Limit of nested includes and blocks.
const DEPTH: usize = 20;
/// Limit of the items that variables give in one file.
const EXPANDED: usize = 1 << 20;

/// The elements of each set and map, by table and name. Those that change at run time have none.
type Sets = BTreeMap<(String, String), Option<Vec<Statement>>>;

/// Whether the text is a file of nftables: its interpreter is nft, or it has a command of nft.
pub(super) fn is_ruleset(text: &str) -> bool {
    let is_command = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["flush", "ruleset"] => true,
        ["add" | "insert", "rule" | "table" | "chain", family, ..] => {
            is_in(FAMILIES, family) || text.contains(" hook ")
        }
        ["table", _, ..] => line.contains('{') && text.contains("chain "),
        _ => false,
    };
    let interpreter = text.lines().next().filter(|line| line.starts_with("#!"));
    interpreter.is_some_and(|line| line.contains("nft "))
        || text::lines("", text).any(|(_, line)| is_command(line))
}

/// The block that a statement is in.
#[derive(Clone, Copy)]
enum EnclosingBlock<'a> {
    File,
    Table(&'a str),
    /// By its position.
    Chain(usize),
}

/// Collects the chains, sets and variables of a file and its includes.
struct RulesetReader<'a, 'b> {
    draft: &'a mut Draft,
    tree: &'a mut FileTree<'b>,
    variables: BTreeMap<String, Vec<Item>>,
    sets: Sets,
    /// Rules are read last, because elements may be added to a set after its use.
    chains: Vec<(Chain, Vec<Statement>)>,
    includes: usize,
    expanded: usize,
}

pub(super) fn read(
    draft: &mut Draft,
    tree: &mut FileTree<'_>,
    file: File<'_>,
) -> Result<Vec<Chain>, ImportFault> {
    let (variables, sets, chains) = Default::default();
    let mut reader =
        RulesetReader { draft, tree, variables, sets, chains, includes: 0, expanded: 0 };
    reader.read_file(file, EnclosingBlock::File, 0)?;
    reader.report_untranslated_rules(file);
    reader.limit_uses_of_sets()?;
    let mut chains = Vec::new();
    let mut count = 0;
    for (mut chain, statements) in reader.chains {
        for statement in &statements {
            // The caller refuses so many.
            if count + chain.rules.len() <= RULES_MAX {
                chain.rules.extend(rule::read(statement, &chain.table, &reader.sets));
            }
        }
        count += chain.rules.len();
        chains.push(chain);
    }
    Ok(chains)
}

/// Splits `[FAMILY] TABLE` off the arguments of a command. Returns the table as `FAMILY TABLE`,
/// where the default family is `ip`, and the remaining arguments.
fn split_table(items: &[Item]) -> (String, &[Item]) {
    match items {
        [family, name, rest @ ..] if is_in(FAMILIES, family.word()) && !name.text().is_empty() => {
            (format!("{} {}", family.word(), name.text()), rest)
        }
        [name, rest @ ..] => (format!("ip {}", name.text()), rest),
        [] => (String::new(), items),
    }
}

/// The statements in the braces that end `items`; empty if there are no such braces.
fn trailing_block(items: &[Item]) -> &[Statement] {
    if let Some(Item::Block(statements)) = items.last() { statements } else { &[] }
}

/// Evaluates a chain's priority, such as `dstnat + 10`. Names other than `dstnat` and `srcnat`
/// count as 0.
fn priority(words: &[&str]) -> i32 {
    let text = words.concat().replace("dstnat", "-100").replace("srcnat", "100").replace('-', "+-");
    text.split('+').filter_map(|term| term.parse().ok()).fold(0, i32::saturating_add)
}

impl RulesetReader<'_, '_> {
    /// Parses a file and reads its statements, as if they stood in the block `within`.
    fn read_file(
        &mut self,
        file: File<'_>,
        within: EnclosingBlock<'_>,
        depth: usize,
    ) -> Result<(), ImportFault> {
        let statements = syntax::parse(file).map_err(|place| incomplete(&place))?;
        self.read_statements(&statements, within, depth)
    }

    /// Reads statements that are in the block `within`.
    fn read_statements(
        &mut self,
        statements: &[Statement],
        within: EnclosingBlock<'_>,
        depth: usize,
    ) -> Result<(), ImportFault> {
        for statement @ Statement { place, items, .. } in statements {
            if depth > DEPTH || self.includes > INCLUDES || self.expanded > EXPANDED {
                let what = "includes or variables are nested too deeply";
                return Err(ImportFault::new(place, what, "pass the output of `nft list ruleset`"));
            }
            match (items[0].word(), &items[1..], within) {
                ("define" | "redefine", [name, _, value @ ..], _) => {
                    let value = self.expand(value, 0);
                    self.variables.insert(name.text().to_owned(), value);
                }
                ("undefine", [name], _) => _ = self.variables.remove(name.text()),
                ("include", [pattern], _) => self.include(place, pattern.text(), within, depth)?,
                (_, _, EnclosingBlock::Chain(position)) => self.read_in_chain(statement, position),
                (kind, rest, EnclosingBlock::Table(table)) => {
                    self.read_object(statement, kind, table, rest, depth)?;
                }
                (_, _, EnclosingBlock::File) => self.read_command(statement, depth)?,
            }
        }
        Ok(())
    }

    /// Reads the files that an `include` names. If none is found, a pattern with `*` gets a note,
    /// and any other is a fault.
    fn include(
        &mut self,
        place: &SourceLocation,
        pattern: &str,
        within: EnclosingBlock<'_>,
        depth: usize,
    ) -> Result<(), ImportFault> {
        let files = match self.tree.texts(pattern) {
            Ok(files) => files,
            // nft accepts a pattern that matches nothing.
            Err(why) if pattern.contains('*') => {
                let why = format!(
                    "{why}: if the old machine had such files, their rules and their NAT are missing. Pass them too"
                );
                self.draft.add_note(Importance::Opened, place, pattern, &why);
                Vec::new()
            }
            Err(why) => {
                let remedy = "pass that file too, or pass the output of `nft list ruleset`";
                return Err(ImportFault::new(
                    place,
                    format!("{pattern} is included, but {why}"),
                    remedy,
                ));
            }
        };
        self.includes += files.len();
        files.iter().try_for_each(|(path, text)| self.read_file((path, text), within, depth + 1))
    }

    /// Replaces variables by their values.
    fn expand(&mut self, items: &[Item], depth: usize) -> Vec<Item> {
        let mut expanded = Vec::new();
        for item in items {
            self.expanded += if depth > DEPTH { EXPANDED } else { 1 };
            if self.expanded > EXPANDED {
                break;
            }
            match item {
                Item::Block(statements) => {
                    let inner = statements.iter().map(|statement| Statement {
                        place: statement.place.clone(),
                        text: String::new(),
                        items: self.expand(&statement.items, depth + 1),
                    });
                    expanded.push(Item::Block(inner.collect()));
                }
                // An undefined variable stays in a value, so a value is expanded without its own
                // name.
                Item::Word(word)
                    if let Some((name, value)) = word
                        .strip_prefix('$')
                        .and_then(|name| self.variables.remove_entry(name)) =>
                {
                    expanded.extend(self.expand(&value, depth + 1));
                    self.variables.insert(name, value);
                }
                Item::Word(word) => expanded.push(Item::Word(self.expand_word(word))),
                Item::Quoted(_) => expanded.push(item.clone()),
            }
        }
        expanded
    }

    /// Replaces the variables within a word, such as `$host:$port`.
    fn expand_word(&mut self, word: &str) -> String {
        let mut parts = word.split('$');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = part.split_at(part.find([':', '/', '-', ']']).unwrap_or(part.len()));
            match self.variables.get(name).map(Vec::as_slice) {
                Some([value]) if expanded.len() < 256 => expanded.extend([value.text(), rest]),
                _ => expanded.extend(["$", part]),
            }
        }
        expanded
    }

    /// Reads a command at the top level of a file, such as `add rule` or `flush ruleset`. Without a
    /// verb, it means `add`.
    fn read_command(&mut self, statement: &Statement, depth: usize) -> Result<(), ImportFault> {
        let (verb, items) = match statement.items[0].word() {
            verb @ ("add" | "create" | "insert" | "flush" | "delete" | "destroy") => {
                (verb, &statement.items[1..])
            }
            _ => ("add", &statement.items[..]),
        };
        let Some((kind, arguments)) = items.split_first() else {
            return Err(incomplete(&statement.place));
        };
        let (table, rest) = split_table(arguments);
        match (verb, kind.word(), rest) {
            ("flush", "ruleset", _) if arguments.is_empty() => {
                (self.chains, self.sets) = Default::default();
            }
            ("flush", "table", _) => {
                self.chains
                    .iter_mut()
                    .filter(|(chain, _)| chain.table == table)
                    .for_each(|(_, rules)| rules.clear());
            }
            ("delete" | "destroy", "table", _) => {
                self.chains.retain(|(chain, _)| chain.table != table);
                self.sets.retain(|(owner, _), _| *owner != table);
            }
            ("add" | "create", "table", _) => {
                self.read_statements(
                    trailing_block(rest),
                    EnclosingBlock::Table(&table),
                    depth + 1,
                )?;
            }
            ("add" | "insert", "rule", [chain, rule @ ..]) => {
                let rule = Statement { items: self.expand(rule, 0), ..statement.clone() };
                let position = self.find_or_add_chain(&statement.place, &table, chain.text());
                let rules = &mut self.chains[position].1;
                rules.insert(if verb == "insert" { 0 } else { rules.len() }, rule);
            }
            ("add" | "create", kind, _) => {
                self.read_object(statement, kind, &table, rest, depth)?;
            }
            _ => self.report_unread(statement),
        }
        Ok(())
    }

    /// Reads a chain, set or other object of a table. `items` begin with its name.
    fn read_object(
        &mut self,
        statement: &Statement,
        kind: &str,
        table: &str,
        items: &[Item],
        depth: usize,
    ) -> Result<(), ImportFault> {
        let name = items.first().map_or("", Item::text);
        match kind {
            "chain" => {
                let position = self.find_or_add_chain(&statement.place, table, name);
                self.read_statements(
                    trailing_block(items),
                    EnclosingBlock::Chain(position),
                    depth + 1,
                )?;
            }
            "set" | "map" | "element" => {
                let items = self.expand(items, 0);
                let elements = self
                    .sets
                    .entry((table.to_owned(), name.to_owned()))
                    .or_insert(Some(Vec::new()));
                if kind == "element" {
                    elements
                        .iter_mut()
                        .for_each(|elements| elements.extend_from_slice(trailing_block(&items)));
                }
                for Statement { items, .. } in
                    trailing_block(&items).iter().filter(|_| kind != "element")
                {
                    let changes = items.iter().any(|item| is_in("dynamic timeout", item.word()));
                    match (items.first().map(Item::word), &mut *elements) {
                        (Some("elements"), Some(elements)) => {
                            elements.extend_from_slice(trailing_block(items));
                        }
                        _ if changes => *elements = None,
                        _ => {}
                    }
                }
            }
            // The rules that use these are reported.
            "counter" | "quota" | "limit" | "ct" | "flowtable" | "synproxy" | "secmark"
            | "comment" => {}
            _ => self.report_unread(statement),
        }
        Ok(())
    }

    /// Reports the rules of iptables that `nft list ruleset` could not translate. It prints them
    /// wholly or partly as comments.
    fn report_untranslated_rules(&mut self, (path, text): File<'_>) {
        for (place, line) in text::numbered(path, text) {
            if !line.starts_with("# ")
                && line.split_once("# ").is_some_and(|(_, rest)| rest.contains("counter packets "))
                || line.starts_with("# xt_")
                || line.starts_with("# match-set ")
            {
                let why = "nft cannot print this rule of iptables, so it is not imported: pass the output of `iptables-save` instead";
                self.draft.add_note(Importance::Opened, &place, line, why);
            }
        }
    }

    /// Fails if the rules use too many elements of named sets. A set counts once for each use,
    /// because each use reads it again.
    fn limit_uses_of_sets(&mut self) -> Result<(), ImportFault> {
        for (chain, statements) in &self.chains {
            for name in statements
                .iter()
                .flat_map(|rule| &rule.items)
                .filter_map(|item| item.word().strip_prefix('@'))
            {
                let elements = self
                    .sets
                    .get(&(chain.table.clone(), name.to_owned()))
                    .into_iter()
                    .flatten()
                    .flatten();
                self.expanded += elements.map(|statement| statement.items.len()).sum::<usize>();
                if self.expanded > EXPANDED {
                    return Err(ImportFault::new(
                        &chain.place,
                        "the rules use more elements of sets than a node has room for",
                        "remove the rules with large sets, such as block lists",
                    ));
                }
            }
        }
        Ok(())
    }

    /// Reports a statement that is not understood, and therefore not imported.
    fn report_unread(&mut self, statement: &Statement) {
        let why = "this statement is not understood: pass the output of `nft list ruleset` instead";
        self.draft.add_note(Importance::Opened, &statement.place, &shorten(&statement.text), why);
    }

    /// The position of a chain in `self.chains`. A new chain is added first.
    fn find_or_add_chain(&mut self, place: &SourceLocation, table: &str, name: &str) -> usize {
        let known =
            self.chains.iter().position(|(chain, _)| chain.table == table && chain.name == name);
        known.unwrap_or_else(|| {
            let is_ipv4 = (!table.starts_with("inet ")).then(|| !table.starts_with("ip6 "));
            let place = place.clone();
            let table = table.to_owned();
            let name = name.to_owned();
            self.chains
                .push((Chain { place, table, name, is_ipv4, ..Chain::default() }, Vec::new()));
            self.chains.len() - 1
        })
    }

    /// Reads a statement in the chain at `position`. It sets the chain's hook or policy, or is kept
    /// as a rule to be read later.
    fn read_in_chain(&mut self, statement: &Statement, position: usize) {
        let items = self.expand(&statement.items, 0);
        let (chain, rules) = &mut self.chains[position];
        match &items.iter().map(Item::text).collect::<Vec<_>>()[..] {
            ["type", kind, "hook", name, rest @ ..] => {
                // The families `ip`, `ip6` and `inet`.
                let is_ip = chain.table.starts_with('i');
                chain.hook = Some(if is_ip { hook(kind, name) } else { Hook::Other });
                chain.priority = priority(rest.get(1..).unwrap_or_default());
                chain.drops = chain.drops || rest.contains(&"drop");
            }
            ["policy", policy] => chain.drops = *policy != "accept",
            ["comment", _] => {}
            _ => rules.push(Statement { items, ..statement.clone() }),
        }
    }
}
