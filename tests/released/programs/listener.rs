//! `ordain-agent` with a custom listener that reports parcel arrivals to the channel, and a module that
//! stores the parcels until a member collects them.

use std::error::Error;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use services::fold::key;
use services::listeners::{EventStore, ListenError, ListenFunc, register_listener};
use services::modules::Rules;
use services::modules::resolution::ResolutionConfig;
use services::watch::Ct;
use services::{BlockCtx, Code, Message, Module, StateTx};
use tokio::time::sleep;

struct Parcels;

impl Module for Parcels {
    fn name(&self) -> &'static str {
        "parcels"
    }

    /// The message contains the name of the parcel that the sender collects.
    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        if state.read::<u64>(&key(&[b"arrived/", &message.data])).is_none() {
            return Code::Unknown;
        }
        let Some(sender) = message.organisation(block.config) else {
            return Code::BadSignature;
        };
        let collected = key(&[b"collected/", &message.data]);
        match state.read::<String>(&collected) {
            Some(first) if first == sender => return Code::Same,
            Some(_) => return Code::Late,
            None => state.write(&collected, &sender.to_owned()),
        }
        Code::Ok
    }
}

/// A real listener would poll an external source. Reporting an event is idempotent.
async fn listen(ct: Ct, store: Arc<dyn EventStore>) -> Result<(), ListenError> {
    loop {
        store.broadcast("arrival", b"parcel 17").await?;
        let pause = ct.run_until_cancelled(sleep(Duration::from_secs(60)));
        pause.await.ok_or(ListenError::Cancelled)?;
    }
}

/// All members of the channel must use the same rules.
pub fn rules() -> Result<Rules, Box<dyn Error>> {
    let mut rules = Rules::default().with(Parcels);
    let arrival = ResolutionConfig::new(
        |body| (1..=64).contains(&body.len()),
        |state, resolution, block| {
            state.write(&key(&[b"arrived/", &resolution.body]), &block.number);
            Ok(())
        },
    );
    rules.register_resolution("parcels", 1, "arrival", arrival)?;
    Ok(rules)
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let listener: ListenFunc = Arc::new(|ct, _, store| Box::pin(listen(ct, store)));
    register_listener("parcels", listener)?;
    Ok(ordain_agent::run(&rules()?))
}
