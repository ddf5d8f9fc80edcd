//! The released re-exports between crates, whose removal `tests/released/semver` cannot detect. A compile error here
//! indicates a breaking change.

#![allow(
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
