//! Checks that the manual names the releases of Fabric that the suites test.

const LIST: &str = include_str!("../../fabric-releases");
const PAGE: &str = include_str!("../../../docs/operating/compatibility.md");

#[test]
fn manual_lists_exactly_the_tested_releases() {
    let mut tested: Vec<_> = LIST.lines().filter(|line| !line.starts_with('#')).collect();
    tested.sort_unstable();
    let (_, section) = PAGE.split_once("## Supported releases\n\n").expect("the section");
    let paragraph = section.split("\n\n").next().unwrap_or_default();
    let words = paragraph
        .split_whitespace()
        .map(|word| word.trim_end_matches([',', '.']));
    let mut named: Vec<_> = words.filter(|word| is_tag(word)).collect();
    named.sort_unstable();
    assert_eq!(named, tested);
}

fn is_tag(word: &str) -> bool {
    let numbers = word.strip_prefix('v').unwrap_or_default().split('.');
    numbers.flat_map(str::parse::<u32>).count() == 3
}
