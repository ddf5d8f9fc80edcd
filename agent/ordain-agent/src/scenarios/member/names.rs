//! Payments to a partner's name, whose owner changes with the settings.

use std::collections::{BTreeMap, BTreeSet};

use tonic::Code;

use super::{Done, User, channel};
use crate::api::v1::run_once_request::Operation;
use crate::api::{OUTCOME, v1};
use crate::scenarios::chain::EURO;
use crate::scenarios::network::PARTNER;

pub(in crate::scenarios) const NAMES: [&str; 2] = ["supplier", "former"];

/// The names in the member's settings, and the member's experience with them.
#[derive(Default)]
pub(in crate::scenarios) struct Names {
    /// The organisation at each name's address.
    owners: BTreeMap<&'static str, &'static str>,
    /// The names that were paid since they last changed owners.
    paid: BTreeSet<&'static str>,
    last_paid: Option<v1::RunOnceRequest>,
}

impl Names {
    /// Returns the value of `Channel.Partners`.
    pub(in crate::scenarios) fn assign(
        &mut self,
        owners: BTreeMap<&'static str, &'static str>,
    ) -> BTreeMap<String, String> {
        self.paid.retain(|name| self.owners.get(name) == owners.get(name));
        self.owners = owners;
        let entry = |(name, org): (&&str, &&str)| ((*name).to_owned(), format!("{org}:9052"));
        self.owners.iter().map(entry).collect()
    }

    /// Only the partner has payment channels with the member.
    pub(super) fn means_partner(&self, name: &str) -> bool {
        self.owners.get(name) == Some(&PARTNER)
    }
}

impl User {
    pub(super) async fn pay_by_name(self, random: u64) -> Done {
        let name = NAMES[usize::from(random.is_multiple_of(3))];
        self.check_listed_names().await?;
        self.repeat_last_payment().await;
        let request = payment(random, name);
        self.books.lock().asset(EURO).expenses += 1;
        let response = self.api.run("Agent/RunOnce", &request).await;
        let is_unknown = response
            .as_ref()
            .is_err_and(|status| status.code() == Code::NotFound && !status.metadata().contains_key(OUTCOME));
        {
            let mut books = self.books.lock();
            if response.is_ok() {
                let is_right = books.names.means_partner(name);
                books.expect(is_right, "a payment has reached a former owner of its name");
                books.names.paid.insert(name);
                books.names.last_paid = Some(request);
            }
            let is_forgotten = is_unknown && books.names.paid.contains(name) && !books.was_rolled_back;
            books.expect(!is_forgotten, "the account of an unchanged partner is unknown");
        }
        if is_unknown {
            let again = self.api.run("Agent/RunOnce", &payment(random, "nobody")).await;
            let is_unused = again.is_err_and(|status| status.code() == Code::NotFound);
            self.books
                .lock()
                .expect(is_unused, "an unknown name has used up a key");
        }
        Ok(())
    }

    async fn check_listed_names(&self) -> Done {
        for listed in self.payment_channels().await? {
            let mut books = self.books.lock();
            let is_right =
                listed.partner_name == listed.partner || books.names.means_partner(&listed.partner_name);
            books.expect(
                is_right,
                "a payment channel is listed under another member's name",
            );
        }
        Ok(())
    }

    async fn repeat_last_payment(&self) {
        let request = {
            let books = self.books.lock();
            books.names.last_paid.clone().filter(|_| !books.was_rolled_back)
        };
        if let Some(request) = request {
            let is_done = self.api.run("Agent/RunOnce", &request).await.is_ok();
            self.books
                .lock()
                .expect(is_done, "a repeated key has lost its first outcome");
        }
    }
}

fn payment(number: u64, name: &str) -> v1::RunOnceRequest {
    let key = format!("by name {number}");
    let payment = v1::Payment {
        amount: 1,
        reference: key.clone().into(),
        ..Default::default()
    };
    v1::RunOnceRequest {
        key,
        operation: Some(Operation::Pay(v1::SinglePayment {
            channel: channel(),
            to: name.to_owned(),
            payment: Some(payment),
            ..Default::default()
        })),
    }
}
