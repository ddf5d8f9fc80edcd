//! Mistakes in the settings that only the channel's config shows.

use tokio::runtime::Runtime;

use super::*;

#[test]
fn the_doctor_of_a_guard_names_an_organisation_that_the_channel_does_not_have() {
    let runtime = Runtime::new().expect("a runtime");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut bank = members.agent("bank");
    bank.tell("  GuardFor: [north, suoth]\n");
    bank.launch();
    bank.wait_until_ready();
    let told = String::from_utf8(bank.run(&["doctor", "--json"]).stdout).expect("text");
    assert!(told.contains("Channel.GuardFor names suoth"), "{told}");
    assert!(!told.contains("Channel.GuardFor names north"), "{told}");
}
