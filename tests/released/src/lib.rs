//! The released re-exports between crates, whose removal `tests/released/semver` cannot detect. A compile error here
//! indicates a breaking change.

#![allow(
    dead_code,
    deprecated,
    unused_imports,
    reason = "old names stay usable, and only their presence counts"
)]

mod of_sdk {
    use sdk::verify::VerifyError;
    use sdk::{SignError, tls};

    const _: fn(VerifyError) -> bool = |error| {
        matches!(
            error,
            VerifyError::LastConfig {
                number: _,
                named: _,
                due: _,
                ..
            }
        )
    };
}

mod of_client {
    use client::config_update::{FetchError, FetchedConfig, fetch, newest_config};
    use client::load::{
        Account, Chain, Count, Counted, Latency, LedgerCount, LedgerCounter, Load, LoadError, LoadReport,
        LoadSpec, MEMORY_BYTES_MAX, Progress, ReadError, ReadReport, ReadSpec, SentEnvelopes, cpu_time, run,
    };
    use client::msp_folder::{MspFolderError, PKCS11_FILE, signing_identity};
    use client::{Address, Connection, ConnectionFile, HostPort, Target};
    use client::{
        broadcast, connection, connection_file, deliver, envelope, json, participation, tls, verify,
    };
}

mod of_services {
    use services::arbitrator::async_trait;
    use services::listeners::{OpenResolution, RegisterError};
    use services::member::{
        AssetBalance, Invoice, MemberTls, Opening, PaymentChannelInfo, PaymentError, Payments,
        ReceivedPayment, SubInfo, Terms, UnknownChannels, WithoutGuard, mark_restored,
    };
    use services::watch::Ct;
    use services::{Account, AccountKey, BlockCtx, ChannelTag, Code, Message, Module, StateTx};
    use services::{account, fold, life, modules, replica, state, store, submit, ticker};
    use services::{arbitrator, listeners, payments, preimages, swaps, watch};
}

mod of_wire {
    use services::wire::{arbitrator, guard, payments};
    use services::wire::{asset, clock, relay, replica, resolution, settlement, setup, swap_channel};
}

/// `semver` cannot compare these modules with the last release, because they have moved to other crates.
mod moved_from_client {
    use std::sync::Arc;

    use client::config_update::fetch::{FetchedConfig, newest_config};
    use client::load::{Chain, Load, LoadSpec, Progress, ReadSpec, run};

    fn load_run(spec: LoadSpec, read: ReadSpec, file: client::ConnectionFile) -> impl Send {
        async move {
            let progress = Arc::new(Progress::default());
            let _ = run(&spec, &progress).await;
            let mut load = Load::prepare(&spec, &progress, None).await.ok()?;
            load.submit_idempotently(&file).ok()?;
            load.send().await;
            load.send_again(0, protos::BlockNumber(0)).await.ok()?;
            let (report, sent) = load.finish().await;
            let chain = Chain::open(read).await.ok()?;
            let read = chain.read(&progress).await.ok()?;
            Some((
                report.to_string(),
                sent.count().outcome(),
                chain.blocks(),
                read.ok,
            ))
        }
    }

    fn fetch(connection: client::Connection, signer: client::envelope::EnvelopeSigner) -> impl Send {
        async move {
            let FetchedConfig {
                block,
                bundle,
                newest,
            } = newest_config(&connection, &signer).await.ok()?;
            Some((block, bundle, newest))
        }
    }
}
