//! A name means the member at its address in the current settings, and an invoice is paid only as expected.

use prost::Message as _;
use serde_json::{Value, json};
use services::account::Purpose;
use services::member::OWN;
use services::store::Store;
use services::wire::payments::Invoice;
use tokio::runtime::Runtime;

use super::keys::{output, restart, words};
use super::swaps::Market;
use super::*;

/// Restarts an agent with these names, each with the address of a member.
fn rename(agent: &mut Agent, members: &Members, names: &[(&str, &str)]) {
    let address = |member| members.settings(member).listen.expect("an address");
    let entries = names
        .iter()
        .map(|(name, member)| format!("{name}={}", address(member)));
    agent.set_partners(entries);
    restart(agent);
}

fn result(agent: &Agent, command: &str) -> Value {
    let text = output(agent, &words(&format!("{command} --json")));
    serde_json::from_str(&text).expect("JSON")
}

fn assert_refused(agent: &Agent, command: &str, reason: &str) {
    let output = agent.run(&words(command));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && stderr.contains(reason),
        "{command}: {:?}: {stderr}",
        output.status
    );
}

fn until_known(runtime: &Runtime, agent: &Agent, name: &str) {
    runtime.block_on(until("the name has an account", async || {
        agent.run(&words(&format!("balance {name}"))).status.success()
    }));
}

fn listed_name(agent: &Agent) -> Value {
    result(agent, "payment list")["payment_channels"][0]["partner_name"].clone()
}

#[test]
fn reassigned_name_never_pays_its_former_owner() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, mut south]) = start(&runtime);
    let (bank_account, south_account) = (account(&members, "bank"), account(&members, "south"));
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    let first = result(&north, "payment send south 7 --key first");
    assert_eq!(
        [
            &first["amount"],
            &first["asset"],
            &first["payee"],
            &first["payee_name"]
        ],
        [&json!(7), &json!("eur"), &json!(south_account), &json!("south")]
    );

    rename(
        &mut north,
        &members,
        &[("south", "bank"), ("former", "south"), ("old", "south")],
    );
    for name in ["south", "former", "old"] {
        until_known(&runtime, &north, name);
    }
    for command in [
        "send south 5 --key reassigned",
        "sub open south eur --own 5 --key sub",
        "finish south",
        "close south",
    ] {
        assert_refused(
            &north,
            &format!("payment {command}"),
            "no payment channel matches south",
        );
    }
    let repeated = output(&north, &words("payment send south 7 --key first"));
    assert_eq!(repeated, "paid 7 eur to former\n");
    assert_eq!(
        output(&north, &words("payment send old 20 --key old")),
        "paid 20 eur to former\n"
    );
    north.succeed(&words("payment send old 100 --key alias"));
    assert_eq!(
        result(&north, "asset transfer eur 3 --to south --key order-0")["payee"],
        bank_account
    );

    south.kill();
    restart(&mut north);
    assert_eq!(listed_name(&north), "former");
    assert_eq!(
        result(&north, "asset transfer eur 1000 --to former --key order-1")["payee"],
        south_account
    );
    south.launch();
    north.succeed(&words("payment finish former --timeout 2m"));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [3, MONEY - 1130, 1127]);
}

#[test]
fn name_without_an_account_is_refused_and_keeps_the_key() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, mut south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    let commands = [
        "payment send supplier 5 --key payment --timeout 2m",
        "asset transfer eur 30 --to supplier --key transfer",
    ];
    for command in commands {
        assert_refused(&north, command, "Channel.Partners");
    }
    rename(&mut north, &members, &[("supplier", "bank")]);
    until_known(&runtime, &north, "supplier");
    assert_eq!(listed_name(&north), account(&members, "south"));
    assert_refused(
        &north,
        "asset transfer eur 1 --to south --key refused",
        "Channel.Partners",
    );

    south.kill();
    rename(&mut north, &members, &[("supplier", "south")]);
    let others = [
        "payment close supplier",
        "swap close supplier",
        "asset issue eur 1 --to supplier --key issue",
    ];
    for command in commands.into_iter().chain(others) {
        assert_refused(&north, command, "the account of supplier is not known");
    }
    south.launch();
    until_known(&runtime, &north, "supplier");
    for command in commands {
        assert_eq!(result(&north, command)["payee"], account(&members, "south"));
    }
}

#[test]
fn name_of_different_members_selects_no_swap_channel() {
    let runtime = Runtime::new().expect("the runtime should start");
    let Market {
        agents: [mut bank, mut north, _south],
        channels,
    } = runtime.block_on(Market::start());
    let open = "swap open south --own paris/eur=10 --theirs rome/eur=20 --window 3s --timeout 60s";
    until_known(&runtime, &north, "south --channel paris");
    north.succeed(&words(&keyed(open)));
    bank.kill();
    rename(
        &mut north,
        &channels[0],
        &[("south", "bank"), ("former", "south")],
    );
    for name in ["south --channel rome", "former --channel paris"] {
        until_known(&runtime, &north, name);
    }
    let assert_ambiguous = || {
        assert_refused(&north, "swap withdraw south", "no swap channel matches south");
        assert_refused(&north, &keyed(open), "different members");
    };
    assert_ambiguous();
    bank.launch();
    until_known(&runtime, &north, "south --channel paris");
    assert_ambiguous();
    north.succeed(&words("swap finish former --timeout 2m"));
}

/// Leaves records that store the names only in the channels.
fn delete_stored_names(runtime: &Runtime, agent: &mut Agent) {
    agent.kill();
    let mut folders = std::fs::read_dir(agent.records()).expect("the agent's folder");
    let file = folders.find_map(|entry| Some(entry.ok()?.path().join(OWN)).filter(|file| file.exists()));
    let store = Store::open(&file.expect("the agent's records")).expect("the records open");
    let names = store.scan_prefix(b"partner/").expect("the records are readable");
    assert!(!names.is_empty());
    let deletions = names.into_iter().map(|(key, _)| (key, None)).collect();
    runtime
        .block_on(store.write(deletions))
        .expect("the records are writable");
    drop(store);
    agent.launch();
    agent.wait_until_ready();
}

#[test]
fn name_in_an_older_record_counts_only_while_nothing_contradicts_it() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [mut bank, mut north, mut south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    south.kill();
    delete_stored_names(&runtime, &mut north);
    assert_eq!(listed_name(&north), "south");
    assert_eq!(
        result(&north, "asset transfer eur 1 --to south --key last")["payee"],
        account(&members, "south")
    );

    // The address changes before it has ever answered.
    bank.kill();
    rename(&mut north, &members, &[("south", "bank")]);
    assert_refused(&north, "payment close south", "is not known");

    // The address has changed with the upgrade, and the former owner connects.
    delete_stored_names(&runtime, &mut north);
    assert_eq!(listed_name(&north), "south");
    south.launch();
    rename(&mut south, &members, &[("north", "north")]);
    runtime.block_on(until("the name is withdrawn", async || {
        listed_name(&north) != "south"
    }));
    assert_refused(&north, "payment send south 5 --key moved", "is not known");
}

#[test]
fn invoice_for_another_payee_amount_or_asset_is_refused() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, north, south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    let request = |amount| {
        output(&south, &["payment", "request", "eur", amount])
            .trim()
            .to_owned()
    };
    let (invoice, bank) = (request("937"), account(&members, "bank"));
    let send = |expected: &str| format!("payment send {expected} --invoice {invoice}");
    for expected in [
        "south 100",
        "south 938",
        "south 937 --asset usd",
        &format!("{bank} 937"),
    ] {
        assert_refused(&north, &send(expected), "the invoice is for 937 eur to south");
    }
    for incomplete in ["south", "--asset eur"] {
        assert_eq!(north.run(&words(&send(incomplete))).status.code(), Some(2));
    }

    let paid = output(&north, &words(&send("south 937")));
    assert!(paid.starts_with("paid 937 eur to south; receipt "), "{paid}");
    assert_eq!(north.run(&words(&send("south 100"))).status.code(), Some(4));
    let alone = format!("payment send --invoice {}", request("63"));
    let refusal = north.fail(&words(&alone));
    assert!(
        refusal.contains("payment send PAYEE AMOUNT --invoice"),
        "{refusal}"
    );
    for (answer, result) in [("n\n", "nothing was paid"), ("y\n", "paid 63 eur to south")] {
        let screen = north.run_at_terminal(&alone, answer);
        assert!(
            screen.contains("pay 63 eur to south?") && screen.contains(result),
            "{screen}"
        );
    }
    let note = String::from_utf8(north.run(&["balance"]).stderr).expect("text");
    assert!(
        note.contains(&format!("{} eur in payment channels", DEPOSIT - 1000)),
        "{note}"
    );

    north.succeed(&words("payment finish south"));
    let by_account = format!("{} 937", account(&members, "south"));
    assert_eq!(output(&north, &words(&send(&by_account))), paid);
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 1000, 1000]);
}

/// Signs an invoice of `payee` that has the hash of `invoice`.
fn reuse_hash(members: &Members, invoice: &str, payee: &str, amount: u64) -> String {
    let key = members.settings(payee).key;
    let original = Invoice::decode(&hex::decode(invoice).expect("hexadecimal")[..]).expect("an invoice");
    let mut copy = Invoice {
        payee: key.account().to_bytes(),
        amount,
        asset: original.asset,
        hash: original.hash,
        ..Invoice::default()
    };
    let purpose = Purpose {
        module: "payments",
        kind: "invoice",
    };
    copy.signature = key.sign(purpose, &members.tag(), &copy.encode_to_vec());
    hex::encode(copy.encode_to_vec())
}

#[test]
fn invoice_with_the_hash_of_another_payment_is_refused() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    let invoice = output(&south, &words("payment request eur 100"));
    let invoice = invoice.trim();
    let send = |expected: &str, invoice: &str| format!("payment send {expected}--invoice {invoice}");
    let (smaller, larger, foreign) = (
        reuse_hash(&members, invoice, "south", 99),
        reuse_hash(&members, invoice, "south", 937),
        reuse_hash(&members, invoice, "bank", 100),
    );
    let assert_copies_are_refused = |north: &Agent| {
        let to_bank = format!("{} 100 ", account(&members, "bank"));
        for (expected, copy) in [("south 937 ", &larger), (&to_bank, &foreign)] {
            let reason = "same hash as an earlier invoice for 100 eur to south";
            assert_refused(north, &send(expected, copy), reason);
        }
    };
    // A refunded attempt does not occupy the hash.
    assert_refused(&north, &send("south 99 ", &smaller), "refunded");

    south.pause();
    let pay = send("south 100 ", invoice);
    north.spawn_until_waiting(&words(&pay)).interrupt();
    assert_copies_are_refused(&north);
    south.resume();
    let paid = output(&north, &words(&format!("{pay} --timeout 2m")));
    assert!(paid.starts_with("paid 100 eur to south; receipt "), "{paid}");

    restart(&mut north);
    assert_copies_are_refused(&north);
    assert_eq!(output(&north, &words(&pay)), paid);
}
