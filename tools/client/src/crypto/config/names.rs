//! Expands name templates such as `{{.Hostname}}.{{.Domain}}`.
//!
//! cryptogen supports Go's template language. Names need only variables in double braces; everything else is refused.

/// Replaces each `{{.NAME}}` by its value in `variables`.
pub(super) fn expand(template: &str, variables: &[(&str, &str)]) -> Result<String, String> {
    let (mut out, mut rest) = (String::new(), template);
    while let Some((before, after)) = rest.split_once("{{") {
        let (action, behind) = after
            .split_once("}}")
            .ok_or_else(|| format!("{template:?} has an unclosed {{{{"))?;
        out.push_str(before);
        out.push_str(value(action.trim(), variables)?);
        rest = behind;
    }
    out.push_str(rest);
    Ok(out)
}

fn value<'a>(action: &str, variables: &[(&str, &'a str)]) -> Result<&'a str, String> {
    let name = action.strip_prefix('.').unwrap_or_default();
    let found = variables.iter().find(|(known, _)| *known == name);
    found.map(|(_, value)| *value).ok_or_else(|| {
        let known: Vec<_> = variables
            .iter()
            .map(|(name, _)| format!("{{{{.{name}}}}}"))
            .collect();
        format!(
            "unknown variable {{{{{action}}}}}; available variables: {}",
            known.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const VARIABLES: &[(&str, &str)] = &[("Hostname", "h"), ("Domain", "d.test")];

    #[test]
    fn variables_expand_with_and_without_spaces() {
        for (template, name) in [
            ("{{.Hostname}}.{{ .Domain }}", "h.d.test"),
            ("plain", "plain"),
            ("", ""),
            ("}} {{.Hostname}} }", "}} h }"),
        ] {
            assert_eq!(expand(template, VARIABLES).as_deref(), Ok(name), "{template}");
        }
    }

    #[test]
    fn unknown_template_action_is_rejected() {
        assert_eq!(
            expand("x{{.Foo}}", VARIABLES).unwrap_err(),
            "unknown variable {{.Foo}}; available variables: {{.Hostname}}, {{.Domain}}"
        );
        for template in [
            "{{Hostname}}",
            "{{}}",
            "{{printf \"x\"}}",
            "{{.}}",
            "{{.Hostname",
            "{{ {{.Domain}}",
        ] {
            assert!(expand(template, VARIABLES).is_err(), "{template}");
        }
    }
}
