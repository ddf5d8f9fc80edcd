//! Tests module messages and records as raw bytes. `tests/released` tests an agent with a custom module.

use ordain_agent::api::ModulesClient;
use ordain_agent::api::v1::{GetModuleRecordRequest, ListModuleRecordsRequest, SubmitMessageRequest};
use prost::Message as _;
use services::member::{MESSAGE_BYTES_MAX, Member, MessageError};
use services::modules::{Rules, asset};
use services::wire::asset::{AssetMessage, Issue, asset_message};
use services::{BlockCtx, Code, Message, Module, StateTx};
use tokio::runtime::Runtime;

use super::*;

/// A module that assigns each name to the first organisation that sends it.
struct Names;

impl Module for Names {
    fn name(&self) -> &'static str {
        "names"
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let Some(sender) = message.organisation(block.config) else {
            return Code::BadSignature;
        };
        match state.read::<String>(&message.data) {
            Some(owner) if owner == sender => Code::Same,
            Some(_) => Code::Denied,
            None => {
                state.write(&message.data, &sender.to_owned());
                Code::Ok
            }
        }
    }
}

async fn send(member: &Member, name: &[u8]) -> Result<Code, MessageError> {
    let sent = timeout(TIMEOUT, member.submit_message("names", name)).await;
    sent.expect("the message should be ordered")
}

#[tokio::test(flavor = "multi_thread")]
async fn module_message_returns_code_and_effects_are_readable() {
    let mut members = Members::new();
    members.start().await;
    let bank = members.member_with("bank", Rules::default().with(Names)).await;
    let north = members.member_with("north", Rules::default().with(Names)).await;
    assert!(matches!(
        send(&bank, b"a").await,
        Err(MessageError::NotInSetup(_))
    ));
    assert_eq!(
        bank.setup(members.setup_with_module(&["bank"], "names"))
            .await
            .unwrap(),
        Code::Ok
    );
    // These names are not valid protobuf messages.
    for name in [&b"\0"[..], b"b/1", b"b/2", b"c"] {
        assert_eq!(send(&bank, name).await.unwrap(), Code::Ok);
        let owner = bank.module_record("names", name).unwrap();
        assert_eq!(owner, Some("bank".to_owned().encode_to_vec()));
    }
    assert_eq!(send(&bank, b"c").await.unwrap(), Code::Same);
    until("north has the setup", async || north.has_module("names").unwrap()).await;
    assert_eq!(send(&north, b"c").await.unwrap(), Code::Denied);
    let too_large = send(&bank, &vec![0; MESSAGE_BYTES_MAX + 1]).await;
    assert!(matches!(too_large, Err(MessageError::TooLarge { .. })));

    let keys = |prefix: &str, first: &str| {
        let records = north.module_records("names", prefix.as_bytes(), first.as_bytes());
        let keys = records
            .unwrap()
            .map(|record| String::from_utf8(record.unwrap().0).unwrap());
        keys.collect::<Vec<_>>().join(" ")
    };
    let listed = [keys("", ""), keys("b/", ""), keys("b/", "b/2"), keys("b/", "c")];
    assert_eq!(listed, ["\0 b/1 b/2 c", "b/1 b/2", "b/2", ""]);
}

#[test]
fn builtin_modules_are_readable_and_reject_messages() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut bank = members.agent("bank");
    bank.launch();
    bank.wait_until_ready();
    let count = runtime.block_on(async {
        begin(&members, &bank)
            .await
            .expect("the setup and the initial funding should succeed");
        let mut client =
            ModulesClient::new(transport(bank.api()).await.expect("the agent should be serving"));
        let kind = Some(asset_message::Kind::Issue(Issue::default()));
        let issue = SubmitMessageRequest {
            channel: String::new(),
            module: asset::NAME.to_owned(),
            data: AssetMessage { kind }.encode_to_vec().into(),
        };
        for more in [0, 1] {
            // The field's key and length take five bytes.
            let large = SubmitMessageRequest {
                data: vec![0; (4 << 20) - 5 + more].into(),
                ..SubmitMessageRequest::default()
            };
            let refused = client.submit_message(large).await.unwrap_err();
            assert_eq!(refused.message().contains("4194304"), more == 1, "{refused}");
        }
        let refused = client.submit_message(issue).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::PermissionDenied);

        let mut request = ListModuleRecordsRequest {
            module: asset::NAME.to_owned(),
            ..ListModuleRecordsRequest::default()
        };
        let all = client
            .list_module_records(request.clone())
            .await
            .unwrap()
            .into_inner();
        request.limit = 1;
        for record in &all.records {
            let page = client
                .list_module_records(request.clone())
                .await
                .unwrap()
                .into_inner();
            assert_eq!(page.records, std::slice::from_ref(record));
            request.first = page.next.unwrap_or_default();
            let one = GetModuleRecordRequest {
                channel: String::new(),
                module: asset::NAME.to_owned(),
                key: record.key.clone(),
            };
            assert_eq!(client.get_module_record(one).await.unwrap().get_ref(), record);
        }
        all.records.len()
    });
    assert!(count > 1);
    let listed = String::from_utf8(bank.run(&["module", "list", "asset"]).stdout).unwrap();
    assert_eq!(listed.lines().count(), count);
    for (arguments, expected) in [
        (&["module", "list", "notes"][..], "setup has no module `notes`"),
        (&["module", "get", "asset", "nothing"], "has no record 'nothing'"),
        (&["module", "send", "setup", "-"], "is a built-in module"),
    ] {
        let stderr = bank.fail(arguments);
        assert!(stderr.contains(expected), "{stderr}");
    }
}
