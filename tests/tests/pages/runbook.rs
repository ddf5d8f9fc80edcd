//! Runs the numbered steps of a runbook, while the test supplies the network and injects the faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use tests::fixture::page::{self, Shell, Step};
use tests::fixture::ports;

/// The conventions of `docs/operating/README.md`, for a network made by `ordain network init`.
const CONVENTIONS: &str = include_str!("conventions.sh");
/// The indentation of a code block inside a list item.
const LIST_INDENT: &str = "   ";
/// The MSP IDs and domains in the pages' examples.
const EXAMPLE_NAMES: [&str; 4] = ["BankMSP", "ShopMSP", "bank.example", "shop.example"];

/// A heading and a step number. Commands before the first step have the number 0.
type StepId = (String, u32);

pub(crate) struct Runbook {
    shell: Shell,
    folder: tempfile::TempDir,
    steps: BTreeMap<StepId, Vec<Step>>,
    not_run: BTreeSet<StepId>,
}

impl Runbook {
    /// Opens a page in `docs/operating` and starts a shell. The shell variable `NODES` holds one free address per node.
    pub(crate) fn open(name: &str, nodes: usize) -> Self {
        let steps = numbered_steps(&read_page(name));
        let addresses: Vec<_> = (0..nodes).map(|_| free_address()).collect();
        let folder = tempfile::tempdir().expect("a temporary directory");
        let mut runbook = Self {
            shell: Shell::start(folder.path(), &[("NODES", addresses.join(","))]),
            folder,
            not_run: steps.keys().cloned().collect(),
            steps,
        };
        runbook.run(CONVENTIONS);
        runbook
    }

    /// Like `open`, for pages with distinct headings. `finish` requires the steps of all.
    pub(crate) fn open_all(names: &[&str], nodes: usize) -> Self {
        let first = Self::open(names[0], nodes);
        let mut runbook = names[1..]
            .iter()
            .fold(first, |runbook, name| runbook.with_page(name));
        runbook.not_run = runbook.steps.keys().cloned().collect();
        runbook
    }

    /// Adds the steps of another page, whose headings must differ from the present ones. `finish` does not require them.
    pub(crate) fn with_page(mut self, name: &str) -> Self {
        for (id, blocks) in numbered_steps(&read_page(name)) {
            assert!(
                self.steps.insert(id, blocks).is_none(),
                "{name} repeats a heading"
            );
        }
        self
    }

    /// Lets any text stand for the organisations in the output that the pages show, for a test with other members.
    pub(crate) fn with_other_members(mut self) -> Self {
        let blocks = self.steps.values_mut().flatten();
        for output in blocks.filter_map(|block| block.output.as_mut()) {
            for name in EXAMPLE_NAMES {
                *output = output.replace(name, "...");
            }
        }
        self
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Runs a command supplied by the test, and returns its output.
    pub(crate) fn run(&mut self, command: &str) -> String {
        self.shell.step(&Step {
            command: command.to_owned(),
            output: None,
        })
    }

    /// Runs a step from the page, which must succeed.
    pub(crate) fn follow(&mut self, heading: &str, number: u32) -> String {
        self.run_step(heading, number, str::to_owned)
    }

    /// Runs a step that must succeed, in a case whose output the page does not show, such as a repetition.
    pub(crate) fn repeat(&mut self, heading: &str, number: u32) -> String {
        let blocks = self.steps[&(heading.to_owned(), number)].clone();
        blocks.iter().map(|block| self.run(&block.command)).collect()
    }

    /// Runs a step on each of `nodes`.
    pub(crate) fn follow_on(&mut self, nodes: &[u32], heading: &str, number: u32) {
        for node in nodes {
            self.run(&format!("on_node {node}"));
            self.follow(heading, number);
        }
    }

    /// Passes a step's command to the shell function `function`.
    pub(crate) fn follow_within(&mut self, heading: &str, number: u32, function: &str) -> String {
        self.run_step(heading, number, |command| format!("{function} '{command}'"))
    }

    /// Runs a step that must exit with `status`.
    pub(crate) fn follow_failing(&mut self, heading: &str, number: u32, status: u8) {
        self.run_step(heading, number, |command| {
            format!("STATUS=0\n{{ {command}\n}} || STATUS=$?\ntest $STATUS = {status}")
        });
    }

    /// Repeats a verification step until all its commands succeed.
    pub(crate) fn verify(&mut self, heading: &str, number: u32) -> String {
        self.run_step(heading, number, |command| {
            let all = command.trim().replace('\n', " && ");
            format!("until {{ {all}; }} > verified.log 2>&1; do sleep 0.2; done; cat verified.log")
        })
    }

    /// Like `verify`, for a step that ends with the status of `nodes` nodes, which must have no warning.
    pub(crate) fn verify_all_well(&mut self, heading: &str, number: u32, nodes: usize) {
        let output = self.verify(heading, number);
        let summary = output.lines().last().unwrap_or_default();
        assert!(
            summary.starts_with(&format!("all well: {nodes} of {nodes} node")),
            "{output}"
        );
    }

    /// Asserts that the test has run every command on the page.
    pub(crate) fn finish(self) {
        assert!(self.not_run.is_empty(), "steps not run: {:?}", self.not_run);
    }

    /// Like `finish`, for a page with a section that another test runs.
    pub(crate) fn finish_except(self, heading: &str) {
        self.finish_unless(|section, _| section == heading);
    }

    /// Like `finish`, but accepts the steps whose heading and number `is_run_elsewhere`.
    pub(crate) fn finish_unless(mut self, is_run_elsewhere: impl Fn(&str, u32) -> bool) {
        self.not_run
            .retain(|(heading, number)| !is_run_elsewhere(heading, *number));
        self.finish();
    }

    fn run_step(&mut self, heading: &str, number: u32, wrap: impl Fn(&str) -> String) -> String {
        let id = (heading.to_owned(), number);
        self.not_run.remove(&id);
        let blocks = self.steps.get(&id);
        let blocks = blocks.unwrap_or_else(|| panic!("the page has no commands in {id:?}"));
        let mut output = String::new();
        for block in blocks {
            output.push_str(&self.shell.step(&Step {
                command: wrap(&block.command),
                output: block.output.clone(),
            }));
        }
        output
    }
}

/// Reads a page in `docs/operating`. Its networks get the addresses in `NODES`, so that tests do not compete for ports.
pub(crate) fn read_page(name: &str) -> String {
    let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operating");
    let mut text = fs::read_to_string(pages.join(name)).expect("the page");
    for option in ["--nodes 1\n", "--nodes 3\n", "--nodes 4\n"] {
        text = text.replace(option, "--nodes $NODES\n");
    }
    text
}

pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", ports::free())
}

/// Returns the page's steps that contain commands.
fn numbered_steps(page: &str) -> BTreeMap<StepId, Vec<Step>> {
    let mut texts: BTreeMap<StepId, String> = BTreeMap::new();
    let mut id = StepId::default();
    for line in page.lines() {
        if let Some(heading) = line.strip_prefix("##") {
            id = (heading.trim_start_matches(['#', ' ']).to_owned(), 0);
        } else if let Some(number) = line.split_once(". ").and_then(|(start, _)| start.parse().ok()) {
            id.1 = number;
        }
        let text = texts.entry(id.clone()).or_default();
        let indent = if id.1 == 0 { "" } else { LIST_INDENT };
        text.push_str(line.strip_prefix(indent).unwrap_or(line));
        text.push('\n');
    }
    let steps = texts.into_iter().map(|(id, text)| (id, page::steps(&text)));
    steps.filter(|(_, blocks)| !blocks.is_empty()).collect()
}
