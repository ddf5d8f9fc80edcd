//! The released public API of `ordain_agent`.

use ordain_agent::api as _;
use ordain_agent::api::AgentClient as _;
use ordain_agent::api::DESCRIPTORS as _;
use ordain_agent::api::RelayClient as _;
use ordain_agent::api::VotesClient as _;
use ordain_agent::api::v1 as _;
use ordain_agent::api::v1::Asset as _;
use ordain_agent::api::v1::Balance as _;
use ordain_agent::api::v1::Booking as _;
use ordain_agent::api::v1::ChannelRequest as _;
use ordain_agent::api::v1::ChannelStatus as _;
use ordain_agent::api::v1::Contract as _;
use ordain_agent::api::v1::Done as _;
use ordain_agent::api::v1::Event as _;
use ordain_agent::api::v1::Finding as _;
use ordain_agent::api::v1::GetSetupResponse as _;
use ordain_agent::api::v1::GetStatusRequest as _;
use ordain_agent::api::v1::GetStatusResponse as _;
use ordain_agent::api::v1::GetValueRequest as _;
use ordain_agent::api::v1::GetValueResponse as _;
use ordain_agent::api::v1::IssueRequest as _;
use ordain_agent::api::v1::ListAssetsResponse as _;
use ordain_agent::api::v1::ListBalancesRequest as _;
use ordain_agent::api::v1::ListBalancesResponse as _;
use ordain_agent::api::v1::ListContractsResponse as _;
use ordain_agent::api::v1::ListListenersResponse as _;
use ordain_agent::api::v1::ListPaymentChannelsResponse as _;
use ordain_agent::api::v1::ListResolutionsResponse as _;
use ordain_agent::api::v1::ListServicesResponse as _;
use ordain_agent::api::v1::ListSessionsResponse as _;
use ordain_agent::api::v1::ListVotersResponse as _;
use ordain_agent::api::v1::Listener as _;
use ordain_agent::api::v1::MeteredService as _;
use ordain_agent::api::v1::ModuleDigest as _;
use ordain_agent::api::v1::OfferRequest as _;
use ordain_agent::api::v1::OpenPaymentChannelRequest as _;
use ordain_agent::api::v1::OpenPaymentChannelResponse as _;
use ordain_agent::api::v1::OpenSubChannelRequest as _;
use ordain_agent::api::v1::OpenSubChannelResponse as _;
use ordain_agent::api::v1::PayInvoiceRequest as _;
use ordain_agent::api::v1::PayInvoiceResponse as _;
use ordain_agent::api::v1::PayRequest as _;
use ordain_agent::api::v1::PayResponse as _;
use ordain_agent::api::v1::PayResult as _;
use ordain_agent::api::v1::Payment as _;
use ordain_agent::api::v1::PaymentChannel as _;
use ordain_agent::api::v1::PaymentChannelBalance as _;
use ordain_agent::api::v1::PaymentChannelRequest as _;
use ordain_agent::api::v1::ReadEventsRequest as _;
use ordain_agent::api::v1::ReadEventsResponse as _;
use ordain_agent::api::v1::ReadRecordsResponse as _;
use ordain_agent::api::v1::ReadStatementRequest as _;
use ordain_agent::api::v1::ReadStatementResponse as _;
use ordain_agent::api::v1::ReceivedPayment as _;
use ordain_agent::api::v1::Record as _;
use ordain_agent::api::v1::RedeemRequest as _;
use ordain_agent::api::v1::RelaySession as _;
use ordain_agent::api::v1::RequestPaymentRequest as _;
use ordain_agent::api::v1::RequestPaymentResponse as _;
use ordain_agent::api::v1::Resolution as _;
use ordain_agent::api::v1::ResolutionRequest as _;
use ordain_agent::api::v1::RunGatewayRequest as _;
use ordain_agent::api::v1::RunGatewayResponse as _;
use ordain_agent::api::v1::ServiceOffer as _;
use ordain_agent::api::v1::SetServiceRequest as _;
use ordain_agent::api::v1::Severity as _;
use ordain_agent::api::v1::Severity::Ok as _;
use ordain_agent::api::v1::Severity::Problem as _;
use ordain_agent::api::v1::Severity::Warning as _;
use ordain_agent::api::v1::StakeRequest as _;
use ordain_agent::api::v1::StakedAmount as _;
use ordain_agent::api::v1::SubChannel as _;
use ordain_agent::api::v1::SubChannelRequest as _;
use ordain_agent::api::v1::SubmitSetupRequest as _;
use ordain_agent::api::v1::TransferRequest as _;
use ordain_agent::api::v1::VoteRequest as _;
use ordain_agent::api::v1::Voter as _;
use ordain_agent::api::v1::WatchPaymentsResponse as _;
use ordain_agent::api::v1::agent_client as _;
use ordain_agent::api::v1::agent_client::AgentClient as _;
use ordain_agent::api::v1::agent_server as _;
use ordain_agent::api::v1::agent_server::Agent as _;
use ordain_agent::api::v1::agent_server::AgentServer as _;
use ordain_agent::api::v1::agent_server::SERVICE_NAME as _;
use ordain_agent::api::v1::listener as _;
use ordain_agent::api::v1::listener::State as _;
use ordain_agent::api::v1::listener::State::Failed as _;
use ordain_agent::api::v1::listener::State::Finished as _;
use ordain_agent::api::v1::listener::State::Running as _;
use ordain_agent::api::v1::listener::State::Waiting as _;
use ordain_agent::api::v1::relay_client as _;
use ordain_agent::api::v1::relay_client::RelayClient as _;
use ordain_agent::api::v1::relay_server as _;
use ordain_agent::api::v1::relay_server::Relay as _;
use ordain_agent::api::v1::relay_server::RelayServer as _;
use ordain_agent::api::v1::relay_server::SERVICE_NAME as _;
use ordain_agent::api::v1::resolution as _;
use ordain_agent::api::v1::resolution::Stage as _;
use ordain_agent::api::v1::resolution::Stage::Done as _;
use ordain_agent::api::v1::resolution::Stage::New as _;
use ordain_agent::api::v1::resolution::Stage::Open as _;
use ordain_agent::api::v1::resolution::Stage::Over as _;
use ordain_agent::api::v1::votes_client as _;
use ordain_agent::api::v1::votes_client::VotesClient as _;
use ordain_agent::api::v1::votes_server as _;
use ordain_agent::api::v1::votes_server::SERVICE_NAME as _;
use ordain_agent::api::v1::votes_server::Votes as _;
use ordain_agent::api::v1::votes_server::VotesServer as _;
use ordain_agent::run as _;

#[test]
fn methods() {
    let _ = ordain_agent::api::v1::Finding::set_severity;
    let _ = ordain_agent::api::v1::Finding::severity;
    let _ = ordain_agent::api::v1::Listener::set_state;
    let _ = ordain_agent::api::v1::Listener::state;
    let _ = ordain_agent::api::v1::Resolution::set_stage;
    let _ = ordain_agent::api::v1::Resolution::stage;
    let _ = ordain_agent::api::v1::RunGatewayRequest::challenge_above;
    let _ = ordain_agent::api::v1::Severity::as_str_name;
    let _ = ordain_agent::api::v1::Severity::from_i32;
    let _ = ordain_agent::api::v1::Severity::from_str_name;
    let _ = ordain_agent::api::v1::Severity::is_valid;
    let _ = ordain_agent::api::v1::listener::State::as_str_name;
    let _ = ordain_agent::api::v1::listener::State::from_i32;
    let _ = ordain_agent::api::v1::listener::State::from_str_name;
    let _ = ordain_agent::api::v1::listener::State::is_valid;
    let _ = ordain_agent::api::v1::resolution::Stage::as_str_name;
    let _ = ordain_agent::api::v1::resolution::Stage::from_i32;
    let _ = ordain_agent::api::v1::resolution::Stage::from_str_name;
    let _ = ordain_agent::api::v1::resolution::Stage::is_valid;
}

const _: fn(ordain_agent::api::v1::Asset) = |value| {
    if let ordain_agent::api::v1::Asset { name: _, unit: _, issuer: _, limit: _, total: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Balance) = |value| {
    if let ordain_agent::api::v1::Balance { asset: _, amount: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Booking) = |value| {
    if let ordain_agent::api::v1::Booking { block: _, sent_at: _, asset: _, taken: _, given: _, balance: _, reason: _, other: _, note: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ChannelRequest) = |value| {
    if let ordain_agent::api::v1::ChannelRequest { channel: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ChannelStatus) = |value| {
    if let ordain_agent::api::v1::ChannelStatus { channel: _, organisation: _, account: _, height: _, orderer_height: _, beat: _, next_event: _, open_submissions: _, digests: _, findings: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Contract) = |value| {
    if let ordain_agent::api::v1::Contract { id: _, partner: _, what: _, asset: _, amount: _, left_ms: _, next: _, is_urgent: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Event) = |value| {
    if let ordain_agent::api::v1::Event { number: _, block: _, sent_at: _, module: _, kind: _, data: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Finding) = |value| {
    if let ordain_agent::api::v1::Finding { severity: _, what: _, next: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::GetSetupResponse) = |value| {
    if let ordain_agent::api::v1::GetSetupResponse { setup: _, next: _, next_block: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::GetStatusResponse) = |value| {
    if let ordain_agent::api::v1::GetStatusResponse { version: _, channels: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::GetValueRequest) = |value| {
    if let ordain_agent::api::v1::GetValueRequest { channel: _, key: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::GetValueResponse) = |value| {
    if let ordain_agent::api::v1::GetValueResponse { value: _, changes: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::IssueRequest) = |value| {
    if let ordain_agent::api::v1::IssueRequest { channel: _, asset: _, account: _, amount: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListAssetsResponse) = |value| {
    if let ordain_agent::api::v1::ListAssetsResponse { assets: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListBalancesRequest) = |value| {
    if let ordain_agent::api::v1::ListBalancesRequest { channel: _, account: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListBalancesResponse) = |value| {
    if let ordain_agent::api::v1::ListBalancesResponse { balances: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListContractsResponse) = |value| {
    if let ordain_agent::api::v1::ListContractsResponse { contracts: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListListenersResponse) = |value| {
    if let ordain_agent::api::v1::ListListenersResponse { listeners: _, waiting_events: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListPaymentChannelsResponse) = |value| {
    if let ordain_agent::api::v1::ListPaymentChannelsResponse { payment_channels: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListResolutionsResponse) = |value| {
    if let ordain_agent::api::v1::ListResolutionsResponse { resolutions: _, are_more: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListServicesResponse) = |value| {
    if let ordain_agent::api::v1::ListServicesResponse { services: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListSessionsResponse) = |value| {
    if let ordain_agent::api::v1::ListSessionsResponse { sessions: _, stakes: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ListVotersResponse) = |value| {
    if let ordain_agent::api::v1::ListVotersResponse { voters: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Listener) = |value| {
    if let ordain_agent::api::v1::Listener { name: _, state: _, failure: _, failures: _, is_following: _, behind_ms: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::MeteredService) = |value| {
    if let ordain_agent::api::v1::MeteredService { name: _, asset: _, price: _, bond: _, owner: _, offers: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ModuleDigest) = |value| {
    if let ordain_agent::api::v1::ModuleDigest { module: _, digest: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::OfferRequest) = |value| {
    if let ordain_agent::api::v1::OfferRequest { channel: _, service: _, address: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::OpenPaymentChannelRequest) = |value| {
    if let ordain_agent::api::v1::OpenPaymentChannelRequest { channel: _, partner: _, asset: _, own: _, theirs: _, window_ms: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::OpenPaymentChannelResponse) = |value| {
    if let ordain_agent::api::v1::OpenPaymentChannelResponse { id: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::OpenSubChannelRequest) = |value| {
    if let ordain_agent::api::v1::OpenSubChannelRequest { channel: _, id: _, asset: _, own: _, theirs: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::OpenSubChannelResponse) = |value| {
    if let ordain_agent::api::v1::OpenSubChannelResponse { sub: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PayInvoiceRequest) = |value| {
    if let ordain_agent::api::v1::PayInvoiceRequest { channel: _, invoice: _, via: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PayInvoiceResponse) = |value| {
    if let ordain_agent::api::v1::PayInvoiceResponse { receipt: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PayRequest) = |value| {
    if let ordain_agent::api::v1::PayRequest { channel: _, id: _, payments: _, sub: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PayResponse) = |value| {
    if let ordain_agent::api::v1::PayResponse { results: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PayResult) = |value| {
    if let ordain_agent::api::v1::PayResult { error: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Payment) = |value| {
    if let ordain_agent::api::v1::Payment { asset: _, amount: _, reference: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PaymentChannel) = |value| {
    if let ordain_agent::api::v1::PaymentChannel { id: _, partner: _, partner_name: _, balances: _, stage: _, until_beat: _, sub_channels: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PaymentChannelBalance) = |value| {
    if let ordain_agent::api::v1::PaymentChannelBalance { asset: _, own: _, theirs: _, locked: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::PaymentChannelRequest) = |value| {
    if let ordain_agent::api::v1::PaymentChannelRequest { channel: _, id: _, from_backup: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ReadEventsRequest) = |value| {
    if let ordain_agent::api::v1::ReadEventsRequest { channel: _, first: _, module: _, follow: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ReadEventsResponse) = |value| {
    if let ordain_agent::api::v1::ReadEventsResponse { events: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ReadRecordsResponse) = |value| {
    if let ordain_agent::api::v1::ReadRecordsResponse { records: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ReadStatementRequest) = |value| {
    if let ordain_agent::api::v1::ReadStatementRequest { channel: _, account: _, from: _, until: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ReadStatementResponse) = |value| {
    if let ordain_agent::api::v1::ReadStatementResponse { bookings: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ReceivedPayment) = |value| {
    if let ordain_agent::api::v1::ReceivedPayment { id: _, asset: _, amount: _, reference: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Record) = |value| {
    if let ordain_agent::api::v1::Record { key: _, value: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::RedeemRequest) = |value| {
    if let ordain_agent::api::v1::RedeemRequest { channel: _, asset: _, amount: _, to: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::RelaySession) = |value| {
    if let ordain_agent::api::v1::RelaySession { id: _, service: _, role: _, stage: _, requests: _, asset: _, amount: _, left_ms: _, next: _, is_late: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::RequestPaymentRequest) = |value| {
    if let ordain_agent::api::v1::RequestPaymentRequest { channel: _, asset: _, amount: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::RequestPaymentResponse) = |value| {
    if let ordain_agent::api::v1::RequestPaymentResponse { invoice: _, hash: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Resolution) = |value| {
    if let ordain_agent::api::v1::Resolution { id: _, r#type: _, body: _, stage: _, is_wanted: _, attempt: _, proposer: _, votes: _, missing: _, power: _, needed: _, left_ms: _, failure: _, block: _, has_voted: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ResolutionRequest) = |value| {
    if let ordain_agent::api::v1::ResolutionRequest { channel: _, id: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::RunGatewayRequest) = |value| {
    if let ordain_agent::api::v1::RunGatewayRequest { channel: _, service: _, listen: _, suppliers: _, highest_price: _, stake: _, challenge_above: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::RunGatewayResponse) = |value| {
    if let ordain_agent::api::v1::RunGatewayResponse { url: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::ServiceOffer) = |value| {
    if let ordain_agent::api::v1::ServiceOffer { supplier: _, address: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::SetServiceRequest) = |value| {
    if let ordain_agent::api::v1::SetServiceRequest { channel: _, service: _, asset: _, price: _, bond: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::StakeRequest) = |value| {
    if let ordain_agent::api::v1::StakeRequest { channel: _, asset: _, amount: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::StakedAmount) = |value| {
    if let ordain_agent::api::v1::StakedAmount { asset: _, total: _, free: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::SubChannel) = |value| {
    if let ordain_agent::api::v1::SubChannel { id: _, balances: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::SubChannelRequest) = |value| {
    if let ordain_agent::api::v1::SubChannelRequest { channel: _, id: _, sub: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::SubmitSetupRequest) = |value| {
    if let ordain_agent::api::v1::SubmitSetupRequest { channel: _, setup: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::TransferRequest) = |value| {
    if let ordain_agent::api::v1::TransferRequest { channel: _, asset: _, to: _, amount: _, note: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::VoteRequest) = |value| {
    if let ordain_agent::api::v1::VoteRequest { channel: _, id: _, r#type: _, body: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::Voter) = |value| {
    if let ordain_agent::api::v1::Voter { organisation: _, power: _, release_key: _, is_in_config: _, changes: _, .. } = value {}
};
const _: fn(ordain_agent::api::v1::WatchPaymentsResponse) = |value| {
    if let ordain_agent::api::v1::WatchPaymentsResponse { payments: _, .. } = value {}
};
