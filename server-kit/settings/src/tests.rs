//! Tests with a small sample table. Other behaviour is tested with the orderer's table.

use std::path::Path;
use std::time::Duration;

use crate::table::{Base, Kind, key, or_zero, unsupported};
use crate::{Assembly, Environment, SettingsError, Table, Values};

static TABLE: Table = Table {
    prefix: "ORDAIN_AGENT",
    keys: &[
        key("Listen.Address", Kind::Text, "127.0.0.1:9000"),
        key("Listen.TLS.Enabled", Kind::Flag, "false"),
        key("Listen.TLS.PrivateKey", Kind::Path(Base::ConfigFile), ""),
        key("Listen.TLS.Certificate", Kind::Path(Base::ConfigFile), ""),
        key("Listen.TLS.RootCAs", Kind::Paths(Base::ConfigFile), ""),
        key("Listen.TLS.ClientAuthRequired", Kind::Flag, "false"),
        key("Listen.TLS.ClientRootCAs", Kind::Paths(Base::ConfigFile), ""),
        key("Listen.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
        or_zero(key("Follow.Patience", Kind::Duration, "5s")),
        key("Follow.Friends", Kind::Texts, ""),
        key("Follow.Habits", Kind::Map, ""),
        unsupported("Follow.Twice", Kind::Flag, "false", "once is enough"),
    ],
    open_sections: &["Extras"],
    removed: &[("Follow.Slowly", "delete the key")],
};

fn read(text: &str, variables: &[(&str, &str)]) -> Result<Values, SettingsError> {
    let variables = variables.iter();
    let environment: Environment = variables
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    TABLE.read(Path::new("/etc/agent.yaml"), text, &environment)
}

#[test]
fn keys_are_read_from_file_and_environment() {
    let variables = [("ORDAIN_AGENT_FOLLOW_PATIENCE", "1m")];
    let values = read("listen: {address: ':1', tls: {rootcas: [a.pem]}}", &variables).unwrap();
    assert_eq!(values.text("Listen.Address"), ":1");
    assert_eq!(values.list("Listen.TLS.RootCAs"), ["/etc/a.pem"]);
    assert_eq!(values.duration("Follow.Patience"), Duration::from_mins(1));
    assert_eq!(values.effective()[0].to_string(), "Listen.Address = \":1\"");
    assert_eq!(Assembly::new(&values).finish(), Ok(Vec::new()));
}

#[test]
fn mistyped_key_error_includes_suggestion() {
    let error = read(
        "Listen:\n  Adress: ':1'\nFollow:\n  Slowly: true\n  Patience: 5\n",
        &[],
    );
    assert_eq!(
        error.unwrap_err().to_string(),
        "/etc/agent.yaml:2: unknown key Listen.Adress; did you mean Listen.Address?\n\
         /etc/agent.yaml:4: Follow.Slowly is no longer supported: delete the key\n\
         /etc/agent.yaml:5: Follow.Patience: '5' is not a valid duration; expected a value such as 5s, 642ms, 1m30s or 2h"
    );
    let variables = [
        ("ORDAIN_AGENT_FOLLOW_PATIENSE", "1m"),
        ("ORDAIN_AGENT_HOME", "/home"),
        ("ORDAIN_FOLLOW_PATIENCE", "1m"),
    ];
    let values = read("Extras: {Any: 1}\nFollow: {Twice: true}\n", &variables).unwrap();
    let warnings = Assembly::new(&values).finish().unwrap();
    assert_eq!(
        warnings,
        [
            "Follow.Twice is set, but has no effect here: once is enough",
            "ignoring unknown keys: Extras.Any",
            "these environment variables do not match any key: ORDAIN_AGENT_FOLLOW_PATIENSE (did you mean \
             ORDAIN_AGENT_FOLLOW_PATIENCE?)",
        ]
    );
}

#[test]
fn bad_default_or_shared_variable_is_table_fault() {
    static FAULTY: Table = Table {
        prefix: "AGENT",
        keys: &[
            key("Follow.Patience", Kind::Duration, "5"),
            key("Follow.Time.Max", Kind::Text, ""),
            key("Follow.Time_Max", Kind::Text, ""),
        ],
        open_sections: &[],
        removed: &[],
    };
    assert_eq!(
        FAULTY.faults(),
        [
            "environment variable AGENT_FOLLOW_PATIENCE: Follow.Patience: '5' is not a valid duration; expected a value such as 5s, 642ms, \
             1m30s or 2h",
            "Follow.Time_Max: environment variable AGENT_FOLLOW_TIME_MAX is already used by another key",
        ]
    );
    assert_eq!(TABLE.faults(), Vec::<String>::new());
}

#[test]
fn string_list_is_read_verbatim() {
    let values = read("Follow: {Friends: [bob=b:1, 'carol=c:2']}", &[]).unwrap();
    assert_eq!(values.list("Follow.Friends"), ["bob=b:1", "carol=c:2"]);
    let values = read("", &[("ORDAIN_AGENT_FOLLOW_FRIENDS", "[bob=b:1, carol=c:2]")]).unwrap();
    assert_eq!(values.list("Follow.Friends"), ["bob=b:1", "carol=c:2"]);
}

#[test]
fn map_is_passed_through_without_printing_values() {
    let habits = |text: &str, variables: &[(&str, &str)]| {
        let values = read(text, variables).map_err(|error| error.to_string())?;
        let habits = values.map("Follow.Habits");
        let habits: Vec<_> = habits.map(|(name, text)| format!("{name}={text}")).collect();
        let shown = values.effective().into_iter();
        let mut shown = shown.filter(|setting| setting.key == "Follow.Habits");
        Ok::<_, String>((habits, shown.next().unwrap().value))
    };
    let file = "Follow:\n  Habits:\n    Tea: {Times: [4, 5], Milk: true, Sugar: ''}\n    Coffee: {}\n";
    let (texts, shown) = habits(file, &[]).unwrap();
    assert_eq!(
        texts,
        ["coffee=", "tea.milk=true", "tea.sugar=", "tea.times=4, 5"]
    );
    assert_eq!(shown, "{coffee, tea.milk, tea.sugar, tea.times}");
    let variable = [("ORDAIN_AGENT_FOLLOW_HABITS", "tea: {Times: 6}")];
    assert_eq!(habits(file, &variable).unwrap().0, ["tea.times=6"]);
    assert_eq!(habits("", &[]), Ok((Vec::new(), "{}".to_owned())));
    for (file, expected) in [
        ("Follow: {Habits: tea}", "expected a map of names to settings"),
        ("Follow: {Habits: [tea]}", "expected a map of names to settings"),
        ("Follow: {Habits: {Tea: 1, tea: 2}}", "tea is set twice"),
        (
            "Follow: {Habits: {tea: {times: [{at: 4}]}}}",
            "tea.times: expected all list elements",
        ),
    ] {
        let error = habits(file, &[]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn quoted_variable_causes_warning() {
    let warnings = |variables: &[(&str, &str)]| {
        let values = read("", variables).unwrap();
        Assembly::new(&values).finish().unwrap()
    };
    let quoted = [
        ("ORDAIN_AGENT_LISTEN_ADDRESS", "\":1\""),
        ("ORDAIN_AGENT_LISTEN_TLS_PRIVATEKEY", "'server.key'"),
        ("ORDAIN_AGENT_LISTEN_TLS_ROOTCAS", "[\"a.pem\"]"),
    ];
    let reported = warnings(&quoted);
    let names = "part of it: ORDAIN_AGENT_LISTEN_ADDRESS, ORDAIN_AGENT_LISTEN_TLS_PRIVATEKEY;";
    assert!(reported.len() == 1 && reported[0].contains(names), "{reported:?}");
    for text in [":1", "\"", "it's", "\"a\" b"] {
        assert_eq!(
            warnings(&[("ORDAIN_AGENT_LISTEN_ADDRESS", text)]),
            Vec::<String>::new()
        );
    }
}

#[test]
fn space_lookalike_is_reported_with_location() {
    let blank = "is a no-break space (U+00A0); replace it with an ordinary space, or delete it";
    for (text, location) in [
        ("Follow:\n\u{a0} Patience: 5s\n", "2: not valid YAML: column 1"),
        (
            "Follow:\n  Patience:\u{a0}5s\n  Twice: true\n",
            "2: not valid YAML: column 12",
        ),
        ("Follow:\n  Patience\u{a0}: 5s\n", "2: not valid YAML: column 11"),
        ("Follow:\n  Patience: 5s\u{a0}\n", "2: not valid YAML: column 15"),
    ] {
        let error = read(text, &[]).unwrap_err().to_string();
        assert_eq!(error, format!("/etc/agent.yaml:{location} {blank}"));
    }
}

#[test]
fn lookalike_in_a_variable_is_reported() {
    for (key, text, cause) in [
        ("LISTEN_ADDRESS", ":1\u{200b}", "an invisible character"),
        ("LISTEN_ADDRESS", "“:1”", "a typographic quote"),
        ("FOLLOW_FRIENDS", "[a,\u{a0}b]", "a no-break space"),
        ("FOLLOW_HABITS", "{a: b}\u{a0}", "a no-break space"),
        ("FOLLOW_HABITS", "{a: “b”}", "a typographic quote"),
    ] {
        let variable = format!("ORDAIN_AGENT_{key}");
        let error = read("", &[(&variable, text)]).unwrap_err().to_string();
        assert!(error.contains(&variable) && error.contains(cause), "{error}");
    }
}

#[test]
fn no_break_space_at_the_end_of_a_quoted_value_is_reported() {
    let error = read("Listen:\n  Address: 'a\u{a0}'\n", &[]).unwrap_err();
    let expected = "/etc/agent.yaml:2: Listen.Address: the value contains a no-break space";
    assert!(error.to_string().starts_with(expected), "{error}");
}

#[test]
fn quoted_no_break_space_and_windows_line_endings_are_accepted() {
    let variables = [
        ("ORDAIN_AGENT_FOLLOW_PATIENCE", "1m\r"),
        ("ORDAIN_AGENT_FOLLOW_HABITS", "{a: 'b\u{a0}c'}"),
    ];
    let values = read("Listen:\r\n  Address: 'a\u{a0}b'\r\n", &variables).unwrap();
    assert_eq!(values.text("Listen.Address"), "a\u{a0}b");
    assert_eq!(values.duration("Follow.Patience"), Duration::from_mins(1));
}

#[test]
fn incomplete_listener_is_reported_for_its_section() {
    let values = read(
        "Listen: {Address: here, TLS: {Enabled: true, PrivateKey: k}}",
        &[],
    )
    .unwrap();
    let mut assembly = Assembly::new(&values);
    assembly.listen("Listen.Address");
    assert!(assembly.tls("Listen.TLS").is_some());
    let problems = assembly.finish().unwrap_err();
    let problems: Vec<_> = problems.iter().map(ToString::to_string).collect();
    assert_eq!(
        problems,
        [
            "invalid value 'here' for Listen.Address: expected HOST:PORT",
            "Listen.TLS.Enabled is true, but Listen.TLS.Certificate is not set",
        ]
    );
}
