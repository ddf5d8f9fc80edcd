//! Suggests corrections for misspelled names.

/// Returns the closest match for `name` in `known`, ignoring case, if the difference is likely a typo.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = name.to_lowercase();
    let letters_off = |known: &str| strsim::damerau_levenshtein(&known.to_lowercase(), &lower);
    let typo = known.into_iter().map(|known| (letters_off(known), known)).min()?;
    let last = lower.rsplit('.').next().unwrap_or_default();
    (typo.0 <= 1 + last.len() / 4).then_some(typo.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["Listen.Address", "Listen.Port"];
        assert_eq!(nearest("listen.adress", known), Some("Listen.Address"));
        assert_eq!(nearest("Listen.Prot", known), Some("Listen.Port"));
        assert_eq!(nearest("Zebra", known), None);
    }
}
