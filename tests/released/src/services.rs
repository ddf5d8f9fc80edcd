//! The released public API of `services`.

use services::Account as _;
use services::AccountKey as _;
use services::BlockCtx as _;
use services::ChannelTag as _;
use services::Code as _;
use services::Code::Bad as _;
use services::Code::BadSignature as _;
use services::Code::Denied as _;
use services::Code::Early as _;
use services::Code::Late as _;
use services::Code::NoMoves as _;
use services::Code::NoRequest as _;
use services::Code::Ok as _;
use services::Code::OldNumber as _;
use services::Code::Panic as _;
use services::Code::Poor as _;
use services::Code::Same as _;
use services::Code::Unknown as _;
use services::Message as _;
use services::Module as _;
use services::StateTx as _;
use services::account as _;
use services::account::Account as _;
use services::account::AccountError as _;
use services::account::AccountKey as _;
use services::account::ChannelTag as _;
use services::account::Claim as _;
use services::account::Purpose as _;
use services::arbitrator as _;
use services::arbitrator::Alarm as _;
use services::arbitrator::ArbError as _;
use services::arbitrator::ArbError::AlreadyClosed as _;
use services::arbitrator::ArbError::Cancelled as _;
use services::arbitrator::ArbError::Log as _;
use services::arbitrator::ArbError::Payment as _;
use services::arbitrator::ArbError::Store as _;
use services::arbitrator::ArbError::Unknown as _;
use services::arbitrator::ArbitratorLog as _;
use services::arbitrator::ArbitratorState as _;
use services::arbitrator::ArbitratorState::BroadcastCommit as _;
use services::arbitrator::ArbitratorState::CommitmentBroadcasted as _;
use services::arbitrator::ArbitratorState::ContractClosed as _;
use services::arbitrator::ArbitratorState::Default as _;
use services::arbitrator::ArbitratorState::FullyResolved as _;
use services::arbitrator::ArbitratorState::WaitingFullResolution as _;
use services::arbitrator::BeatStream as _;
use services::arbitrator::ChainArbitrator as _;
use services::arbitrator::Checkpoint as _;
use services::arbitrator::CloseEvent as _;
use services::arbitrator::CloseEvent::Breach as _;
use services::arbitrator::CloseEvent::Cooperative as _;
use services::arbitrator::CloseEvent::Local as _;
use services::arbitrator::CloseEvent::Remote as _;
use services::arbitrator::CloseEvent::Resolved as _;
use services::arbitrator::CommitSet as _;
use services::arbitrator::ContractResolver as _;
use services::arbitrator::LogError as _;
use services::arbitrator::LogError::Store as _;
use services::arbitrator::LogError::Unreadable as _;
use services::arbitrator::OpenContract as _;
use services::arbitrator::Parts as _;
use services::arbitrator::PaymentChannels as _;
use services::arbitrator::ResolverError as _;
use services::arbitrator::ResolverError::Cancelled as _;
use services::arbitrator::ResolverError::Log as _;
use services::arbitrator::ResolverError::Refused as _;
use services::arbitrator::ResolverError::Store as _;
use services::arbitrator::ResolverKit as _;
use services::arbitrator::Standing as _;
use services::arbitrator::Standing::Disputed as _;
use services::arbitrator::Standing::Open as _;
use services::arbitrator::Standing::Over as _;
use services::arbitrator::Standing::Unopened as _;
use services::arbitrator::StateReader as _;
use services::arbitrator::StoreLog as _;
use services::arbitrator::decode_resolver as _;
use services::fold as _;
use services::fold::BlockCtx as _;
use services::fold::BlockIn as _;
use services::fold::Code as _;
use services::fold::Code::Bad as _;
use services::fold::Code::BadSignature as _;
use services::fold::Code::Denied as _;
use services::fold::Code::Early as _;
use services::fold::Code::Late as _;
use services::fold::Code::NoMoves as _;
use services::fold::Code::NoRequest as _;
use services::fold::Code::Ok as _;
use services::fold::Code::OldNumber as _;
use services::fold::Code::Panic as _;
use services::fold::Code::Poor as _;
use services::fold::Code::Same as _;
use services::fold::Code::Unknown as _;
use services::fold::Event as _;
use services::fold::Fold as _;
use services::fold::FoldError as _;
use services::fold::FoldError::NoRules as _;
use services::fold::FoldError::Source as _;
use services::fold::Folded as _;
use services::fold::Message as _;
use services::fold::Module as _;
use services::fold::Source as _;
use services::fold::SourceError as _;
use services::fold::StateTx as _;
use services::fold::Writes as _;
use services::fold::beats as _;
use services::fold::digests as _;
use services::fold::key as _;
use services::fold::record_key as _;
use services::life as _;
use services::life::Life as _;
use services::listeners as _;
use services::listeners::EventError as _;
use services::listeners::EventError::BadBody as _;
use services::listeners::EventError::Cancelled as _;
use services::listeners::EventError::Store as _;
use services::listeners::EventError::TooLarge as _;
use services::listeners::EventError::UnknownType as _;
use services::listeners::EventStore as _;
use services::listeners::ListenError as _;
use services::listeners::ListenError::Cancelled as _;
use services::listeners::ListenError::Event as _;
use services::listeners::ListenError::Failed as _;
use services::listeners::ListenFunc as _;
use services::listeners::ListenerInfo as _;
use services::listeners::ListenerState as _;
use services::listeners::ListenerState::Failed as _;
use services::listeners::ListenerState::Finished as _;
use services::listeners::ListenerState::Running as _;
use services::listeners::ListenerState::Waiting as _;
use services::listeners::Listeners as _;
use services::listeners::MspId as _;
use services::listeners::NoListener as _;
use services::listeners::NoListener::Running as _;
use services::listeners::NoListener::Unknown as _;
use services::listeners::OpenResolution as _;
use services::listeners::Progress as _;
use services::listeners::RegisterError as _;
use services::listeners::RegisterError::Limits as _;
use services::listeners::RegisterError::Name as _;
use services::listeners::RegisterError::NoModule as _;
use services::listeners::RegisterError::Taken as _;
use services::listeners::ResolutionInfo as _;
use services::listeners::Service as _;
use services::listeners::Settings as _;
use services::listeners::Stage as _;
use services::listeners::Stage::Done as _;
use services::listeners::Stage::New as _;
use services::listeners::Stage::Open as _;
use services::listeners::Stage::Over as _;
use services::listeners::get_listener as _;
use services::listeners::register_listener as _;
use services::listeners::registered_listeners as _;
use services::member as _;
use services::member::AssetBalance as _;
use services::member::Booking as _;
use services::member::Invoice as _;
use services::member::Member as _;
use services::member::MemberError as _;
use services::member::MemberError::Address as _;
use services::member::MemberError::Arbitrator as _;
use services::member::MemberError::Client as _;
use services::member::MemberError::Connection as _;
use services::member::MemberError::File as _;
use services::member::MemberError::Listen as _;
use services::member::MemberError::NoGenesis as _;
use services::member::MemberError::Replica as _;
use services::member::MemberError::Store as _;
use services::member::MemberSettings as _;
use services::member::MemberTls as _;
use services::member::OWN as _;
use services::member::Opening as _;
use services::member::PaymentChannelInfo as _;
use services::member::PaymentError as _;
use services::member::PaymentError::Declined as _;
use services::member::PaymentError::GivenBack as _;
use services::member::PaymentError::HasSubs as _;
use services::member::PaymentError::Invoice as _;
use services::member::PaymentError::NoAsset as _;
use services::member::PaymentError::NoPartner as _;
use services::member::PaymentError::NoWay as _;
use services::member::PaymentError::NotCurrent as _;
use services::member::PaymentError::NotGuarded as _;
use services::member::PaymentError::PassedOver as _;
use services::member::PaymentError::Poor as _;
use services::member::PaymentError::Refused as _;
use services::member::PaymentError::Request as _;
use services::member::PaymentError::RouteTooLong as _;
use services::member::PaymentError::Stopping as _;
use services::member::PaymentError::Store as _;
use services::member::PaymentError::TooMuch as _;
use services::member::PaymentError::Unchecked as _;
use services::member::PaymentError::Undecided as _;
use services::member::PaymentError::Unknown as _;
use services::member::Payments as _;
use services::member::Received as _;
use services::member::SubInfo as _;
use services::member::Terms as _;
use services::member::WithoutGuard as _;
use services::member::WithoutGuard::GoOn as _;
use services::member::WithoutGuard::Wait as _;
use services::member::mark_restored as _;
use services::modules as _;
use services::modules::Assets as _;
use services::modules::Clock as _;
use services::modules::Relays as _;
use services::modules::Resolutions as _;
use services::modules::Rules as _;
use services::modules::Settlement as _;
use services::modules::Setups as _;
use services::modules::asset as _;
use services::modules::asset::Assets as _;
use services::modules::asset::NAME as _;
use services::modules::asset::REDEEM as _;
use services::modules::asset::TRANSFER as _;
use services::modules::asset::balance as _;
use services::modules::asset::check_order as _;
use services::modules::asset::count_order as _;
use services::modules::asset::give as _;
use services::modules::asset::held as _;
use services::modules::asset::next_order as _;
use services::modules::asset::redeemed as _;
use services::modules::asset::sums as _;
use services::modules::asset::take as _;
use services::modules::clock as _;
use services::modules::clock::Clock as _;
use services::modules::clock::NAME as _;
use services::modules::clock::WAKE_MAX as _;
use services::modules::clock::awake_until as _;
use services::modules::clock::beat as _;
use services::modules::clock::is_needed as _;
use services::modules::custody as _;
use services::modules::custody::LeftBehind as _;
use services::modules::custody::left_behind as _;
use services::modules::relay as _;
use services::modules::relay::CHALLENGE as _;
use services::modules::relay::CLAIM as _;
use services::modules::relay::LEAF_BYTES_MAX as _;
use services::modules::relay::NAME as _;
use services::modules::relay::NUMBERS as _;
use services::modules::relay::OFFER as _;
use services::modules::relay::OPEN_SESSION as _;
use services::modules::relay::PROOF as _;
use services::modules::relay::PROOF_BYTES_MAX as _;
use services::modules::relay::REQUEST as _;
use services::modules::relay::RESPONSE as _;
use services::modules::relay::Relays as _;
use services::modules::relay::SET_SERVICE as _;
use services::modules::relay::STAKE as _;
use services::modules::relay::SUPPLIERS_MAX as _;
use services::modules::relay::UNSTAKE as _;
use services::modules::relay::claimed as _;
use services::modules::relay::is_good_leaf as _;
use services::modules::relay::offers as _;
use services::modules::relay::outcome as _;
use services::modules::relay::service as _;
use services::modules::relay::services as _;
use services::modules::relay::session as _;
use services::modules::relay::session_id as _;
use services::modules::relay::sessions_of as _;
use services::modules::relay::staked as _;
use services::modules::resolution as _;
use services::modules::resolution::BODY_BYTES_MAX as _;
use services::modules::resolution::CREDIT_ACCOUNT as _;
use services::modules::resolution::EXPIRY as _;
use services::modules::resolution::ITEMS_MAX as _;
use services::modules::resolution::KV_SET as _;
use services::modules::resolution::NAME as _;
use services::modules::resolution::OPEN_MAX as _;
use services::modules::resolution::OpenResolution as _;
use services::modules::resolution::Ratio as _;
use services::modules::resolution::RegisterError as _;
use services::modules::resolution::RegisterError::Limits as _;
use services::modules::resolution::RegisterError::Name as _;
use services::modules::resolution::RegisterError::NoModule as _;
use services::modules::resolution::RegisterError::Taken as _;
use services::modules::resolution::ResolutionConfig as _;
use services::modules::resolution::Resolutions as _;
use services::modules::resolution::ResolveError as _;
use services::modules::resolution::ResolveFunc as _;
use services::modules::resolution::VALIDATOR_JOIN as _;
use services::modules::resolution::VALIDATOR_REMOVE as _;
use services::modules::resolution::attempt as _;
use services::modules::resolution::cast as _;
use services::modules::resolution::done_in as _;
use services::modules::resolution::id_of as _;
use services::modules::resolution::kv as _;
use services::modules::resolution::release as _;
use services::modules::resolution::release::Address as _;
use services::modules::resolution::release::Digest as _;
use services::modules::resolution::release::address as _;
use services::modules::resolution::release::first_list as _;
use services::modules::resolution::release::listed as _;
use services::modules::resolution::release::lists_to_sign as _;
use services::modules::resolution::release::newest_list as _;
use services::modules::resolution::release::release_digest as _;
use services::modules::resolution::release::releases as _;
use services::modules::resolution::release::signer as _;
use services::modules::resolution::release::voter_lists as _;
use services::modules::resolution::release::voters_digest as _;
use services::modules::resolution::standing as _;
use services::modules::resolution::voters as _;
use services::modules::settlement as _;
use services::modules::settlement::App as _;
use services::modules::settlement::NAME as _;
use services::modules::settlement::OPEN_MAX as _;
use services::modules::settlement::REVEALED as _;
use services::modules::settlement::Settlement as _;
use services::modules::settlement::channels_of as _;
use services::modules::settlement::is_closed as _;
use services::modules::settlement::is_forced as _;
use services::modules::settlement::payment_channel as _;
use services::modules::settlement::revealed_at as _;
use services::modules::settlement::states as _;
use services::modules::settlement::states::ASSETS_MAX as _;
use services::modules::settlement::states::CLOSE as _;
use services::modules::settlement::states::HASH_BYTES as _;
use services::modules::settlement::states::Id as _;
use services::modules::settlement::states::LEDGER_STATE as _;
use services::modules::settlement::states::LOCKS_MAX as _;
use services::modules::settlement::states::MOVE as _;
use services::modules::settlement::states::MOVES_MAX as _;
use services::modules::settlement::states::OPEN as _;
use services::modules::settlement::states::SUBS_MAX as _;
use services::modules::settlement::states::SUB_STATE as _;
use services::modules::settlement::states::canonical as _;
use services::modules::settlement::states::channel_id as _;
use services::modules::settlement::states::other as _;
use services::modules::settlement::states::sub_id as _;
use services::modules::setup as _;
use services::modules::setup::INTERVAL as _;
use services::modules::setup::NAME as _;
use services::modules::setup::POLICY as _;
use services::modules::setup::SETUP as _;
use services::modules::setup::Setups as _;
use services::modules::setup::current as _;
use services::modules::setup::defaults as _;
use services::modules::setup::for_block as _;
use services::modules::setup::next as _;
use services::modules::setup::sign as _;
use services::modules::setup::windows as _;
use services::payments as _;
use services::payments::AssetBalance as _;
use services::payments::Family as _;
use services::payments::Invoice as _;
use services::payments::InvoiceError as _;
use services::payments::Opening as _;
use services::payments::PaymentChannelInfo as _;
use services::payments::PaymentError as _;
use services::payments::PaymentError::Declined as _;
use services::payments::PaymentError::GivenBack as _;
use services::payments::PaymentError::HasSubs as _;
use services::payments::PaymentError::Invoice as _;
use services::payments::PaymentError::NoAsset as _;
use services::payments::PaymentError::NoPartner as _;
use services::payments::PaymentError::NoWay as _;
use services::payments::PaymentError::NotCurrent as _;
use services::payments::PaymentError::NotGuarded as _;
use services::payments::PaymentError::PassedOver as _;
use services::payments::PaymentError::Poor as _;
use services::payments::PaymentError::Refused as _;
use services::payments::PaymentError::Request as _;
use services::payments::PaymentError::RouteTooLong as _;
use services::payments::PaymentError::Stopping as _;
use services::payments::PaymentError::Store as _;
use services::payments::PaymentError::TooMuch as _;
use services::payments::PaymentError::Unchecked as _;
use services::payments::PaymentError::Undecided as _;
use services::payments::PaymentError::Unknown as _;
use services::payments::Payments as _;
use services::payments::Received as _;
use services::payments::SubInfo as _;
use services::payments::Terms as _;
use services::payments::WithoutGuard as _;
use services::payments::WithoutGuard::GoOn as _;
use services::payments::WithoutGuard::Wait as _;
use services::payments::link as _;
use services::payments::link::Incoming as _;
use services::payments::link::Met as _;
use services::payments::link::Outgoing as _;
use services::payments::link::meet as _;
use services::payments::links as _;
use services::payments::links::Guarded as _;
use services::payments::links::Heard as _;
use services::payments::links::Heard::Connected as _;
use services::payments::links::Heard::Said as _;
use services::payments::links::Links as _;
use services::payments::links::ServeGuarded as _;
use services::payments::links::Stream as _;
use services::payments::mark_restored as _;
use services::payments::pair as _;
use services::payments::pair::About as _;
use services::payments::pair::Incoming as _;
use services::payments::pair::Outside as _;
use services::payments::pair::Pair as _;
use services::payments::pair::RequestError as _;
use services::payments::pair::RequestError::Malformed as _;
use services::payments::pair::RequestError::NoSub as _;
use services::payments::pair::RequestError::Over as _;
use services::payments::pair::RequestError::TooMany as _;
use services::payments::pair::RequestError::UnderWay as _;
use services::payments::pair::Standing as _;
use services::payments::pair::Step as _;
use services::payments::pair::Steps as _;
use services::payments::record_key as _;
use services::preimages as _;
use services::preimages::Hash as _;
use services::preimages::Preimage as _;
use services::preimages::Preimages as _;
use services::preimages::hash as _;
use services::replica as _;
use services::replica::Difference as _;
use services::replica::Keeper as _;
use services::replica::Position as _;
use services::replica::Replica as _;
use services::replica::ReplicaError as _;
use services::replica::ReplicaError::Fold as _;
use services::replica::ReplicaError::OtherChain as _;
use services::replica::ReplicaError::Store as _;
use services::replica::ReplicaError::Unreadable as _;
use services::store as _;
use services::store::Store as _;
use services::store::StoreError as _;
use services::store::View as _;
use services::submit as _;
use services::submit::Submitter as _;
use services::ticker as _;
use services::ticker::run as _;
use services::watch as _;
use services::watch::AdjudicatorEvent as _;
use services::watch::AdjudicatorEventKind as _;
use services::watch::AdjudicatorEventKind::Concluded as _;
use services::watch::AdjudicatorEventKind::LockDecided as _;
use services::watch::AdjudicatorEventKind::Progressed as _;
use services::watch::AdjudicatorEventKind::Registered as _;
use services::watch::AdjudicatorSub as _;
use services::watch::Ct as _;
use services::watch::EventSubscriber as _;
use services::watch::PaymentChannelId as _;
use services::watch::PublishError as _;
use services::watch::PublishError::Cancelled as _;
use services::watch::PublishError::Closed as _;
use services::watch::PublishError::Conflict as _;
use services::watch::PublishError::Failed as _;
use services::watch::PublishError::NotComplete as _;
use services::watch::PublishError::Stale as _;
use services::watch::Publisher as _;
use services::watch::Registerer as _;
use services::watch::SignedState as _;
use services::watch::StatesPub as _;
use services::watch::SubmitError as _;
use services::watch::SubmitError::Cancelled as _;
use services::watch::SubmitError::Failed as _;
use services::watch::SubmitError::Refused as _;
use services::watch::Transaction as _;
use services::watch::WatchError as _;
use services::watch::WatchError::AlreadyWatching as _;
use services::watch::WatchError::Cancelled as _;
use services::watch::WatchError::Failed as _;
use services::watch::WatchError::MultiLedger as _;
use services::watch::WatchError::NotComplete as _;
use services::watch::WatchError::ParentIsSub as _;
use services::watch::WatchError::SubChannelsPresent as _;
use services::watch::WatchError::Subscription as _;
use services::watch::WatchError::Unknown as _;
use services::watch::WatchError::UnknownParent as _;
use services::watch::WatchError::Virtual as _;
use services::watch::Watcher as _;
use services::watch::channel as _;
use services::watch::channel::Events as _;
use services::watch::duties as _;
use services::watch::duties::Duties as _;
use services::watch::duties::answer_ahead as _;
use services::watch::duties::duties as _;
use services::watch::duties::register as _;
use services::watch::guard as _;
use services::watch::guard::run as _;
use services::watch::local as _;
use services::watch::local::Watcher as _;
use services::watch::remote as _;
use services::watch::remote::Watcher as _;
use services::watch::remote::serve as _;
use services::wire as _;
use services::wire::arbitrator as _;
use services::wire::arbitrator::CommitSet as _;
use services::wire::arbitrator::Contract as _;
use services::wire::arbitrator::ContractKind as _;
use services::wire::arbitrator::ContractKind::Breach as _;
use services::wire::arbitrator::ContractKind::CommitSweep as _;
use services::wire::arbitrator::ContractKind::IncomingContest as _;
use services::wire::arbitrator::ContractKind::IncomingSuccess as _;
use services::wire::arbitrator::ContractKind::OutgoingContest as _;
use services::wire::arbitrator::ContractKind::OutgoingTimeout as _;
use services::wire::arbitrator::State as _;
use services::wire::arbitrator::State::BroadcastCommit as _;
use services::wire::arbitrator::State::CommitmentBroadcasted as _;
use services::wire::arbitrator::State::ContractClosed as _;
use services::wire::arbitrator::State::Default as _;
use services::wire::arbitrator::State::FullyResolved as _;
use services::wire::arbitrator::State::WaitingFullResolution as _;
use services::wire::asset as _;
use services::wire::asset::AssetMessage as _;
use services::wire::asset::Booked as _;
use services::wire::asset::Issue as _;
use services::wire::asset::Order as _;
use services::wire::asset::Redeemed as _;
use services::wire::asset::Redemption as _;
use services::wire::asset::Total as _;
use services::wire::asset::Transfer as _;
use services::wire::asset::asset_message as _;
use services::wire::asset::asset_message::Kind as _;
use services::wire::asset::asset_message::Kind::Issue as _;
use services::wire::asset::asset_message::Kind::Redeem as _;
use services::wire::asset::asset_message::Kind::Transfer as _;
use services::wire::clock as _;
use services::wire::clock::ClockMessage as _;
use services::wire::clock::Digest as _;
use services::wire::clock::Tick as _;
use services::wire::clock::Ticked as _;
use services::wire::clock::Wake as _;
use services::wire::clock::clock_message as _;
use services::wire::clock::clock_message::Kind as _;
use services::wire::clock::clock_message::Kind::Tick as _;
use services::wire::clock::clock_message::Kind::Wake as _;
use services::wire::guard as _;
use services::wire::guard::Answer as _;
use services::wire::guard::Cursor as _;
use services::wire::guard::Problem as _;
use services::wire::guard::Problem::AlreadyWatching as _;
use services::wire::guard::Problem::Conflict as _;
use services::wire::guard::Problem::Failed as _;
use services::wire::guard::Problem::MultiLedger as _;
use services::wire::guard::Problem::NotComplete as _;
use services::wire::guard::Problem::ParentIsSub as _;
use services::wire::guard::Problem::Stale as _;
use services::wire::guard::Problem::SubChannelsPresent as _;
use services::wire::guard::Problem::Unknown as _;
use services::wire::guard::Problem::UnknownParent as _;
use services::wire::guard::Problem::Virtual as _;
use services::wire::guard::Refusal as _;
use services::wire::guard::Request as _;
use services::wire::guard::Watched as _;
use services::wire::guard::request as _;
use services::wire::guard::request::Kind as _;
use services::wire::guard::request::Kind::Add as _;
use services::wire::guard::request::Kind::Read as _;
use services::wire::guard::request::Kind::ReadAfter as _;
use services::wire::guard::request::Kind::Start as _;
use services::wire::guard::request::Kind::Stop as _;
use services::wire::payments as _;
use services::wire::payments::Accept as _;
use services::wire::payments::AddLock as _;
use services::wire::payments::Ask as _;
use services::wire::payments::CancelLock as _;
use services::wire::payments::Decline as _;
use services::wire::payments::Finish as _;
use services::wire::payments::Frame as _;
use services::wire::payments::Half as _;
use services::wire::payments::Hello as _;
use services::wire::payments::Invoice as _;
use services::wire::payments::Newest as _;
use services::wire::payments::Offer as _;
use services::wire::payments::Onward as _;
use services::wire::payments::OpenSub as _;
use services::wire::payments::Pair as _;
use services::wire::payments::PairMessage as _;
use services::wire::payments::Pay as _;
use services::wire::payments::Proof as _;
use services::wire::payments::Propose as _;
use services::wire::payments::Recall as _;
use services::wire::payments::Receivable as _;
use services::wire::payments::Refuse as _;
use services::wire::payments::Request as _;
use services::wire::payments::SettleLock as _;
use services::wire::payments::SettleSub as _;
use services::wire::payments::Sign as _;
use services::wire::payments::Verdict as _;
use services::wire::payments::Verdict::Bad as _;
use services::wire::payments::Verdict::Full as _;
use services::wire::payments::Verdict::Good as _;
use services::wire::payments::Verdict::Late as _;
use services::wire::payments::Verdict::Locked as _;
use services::wire::payments::Verdict::Poor as _;
use services::wire::payments::Verdict::Unknown as _;
use services::wire::payments::Verdict::Unsafe as _;
use services::wire::payments::Verdict::Used as _;
use services::wire::payments::pair_message as _;
use services::wire::payments::pair_message::Kind as _;
use services::wire::payments::pair_message::Kind::Accept as _;
use services::wire::payments::pair_message::Kind::Ask as _;
use services::wire::payments::pair_message::Kind::Decline as _;
use services::wire::payments::pair_message::Kind::Newest as _;
use services::wire::payments::pair_message::Kind::Offer as _;
use services::wire::payments::pair_message::Kind::Propose as _;
use services::wire::payments::pair_message::Kind::Recall as _;
use services::wire::payments::pair_message::Kind::Refuse as _;
use services::wire::payments::pair_message::Kind::Sign as _;
use services::wire::payments::request as _;
use services::wire::payments::request::Change as _;
use services::wire::payments::request::Change::AddLock as _;
use services::wire::payments::request::Change::CancelLock as _;
use services::wire::payments::request::Change::Finish as _;
use services::wire::payments::request::Change::OpenSub as _;
use services::wire::payments::request::Change::Pay as _;
use services::wire::payments::request::Change::SettleLock as _;
use services::wire::payments::request::Change::SettleSub as _;
use services::wire::relay as _;
use services::wire::relay::Challenge as _;
use services::wire::relay::Challenged as _;
use services::wire::relay::Claim as _;
use services::wire::relay::Claimed as _;
use services::wire::relay::LeafProof as _;
use services::wire::relay::Offer as _;
use services::wire::relay::OpenSession as _;
use services::wire::relay::Outcome as _;
use services::wire::relay::Outcome::Forged as _;
use services::wire::relay::Outcome::Paid as _;
use services::wire::relay::Outcome::Silent as _;
use services::wire::relay::Outcome::Unclaimed as _;
use services::wire::relay::Proof as _;
use services::wire::relay::Relay as _;
use services::wire::relay::RelayEvent as _;
use services::wire::relay::RelayMessage as _;
use services::wire::relay::Request as _;
use services::wire::relay::Response as _;
use services::wire::relay::Service as _;
use services::wire::relay::SessionHeader as _;
use services::wire::relay::SetService as _;
use services::wire::relay::Settled as _;
use services::wire::relay::Signed as _;
use services::wire::relay::Stake as _;
use services::wire::relay::Staked as _;
use services::wire::relay::Unstake as _;
use services::wire::relay::relay_event as _;
use services::wire::relay::relay_event::Kind as _;
use services::wire::relay::relay_event::Kind::Answered as _;
use services::wire::relay::relay_event::Kind::Challenged as _;
use services::wire::relay::relay_event::Kind::Claimed as _;
use services::wire::relay::relay_event::Kind::Opened as _;
use services::wire::relay::relay_event::Kind::Settled as _;
use services::wire::relay::relay_message as _;
use services::wire::relay::relay_message::Kind as _;
use services::wire::relay::relay_message::Kind::Challenge as _;
use services::wire::relay::relay_message::Kind::Claim as _;
use services::wire::relay::relay_message::Kind::Offer as _;
use services::wire::relay::relay_message::Kind::OpenSession as _;
use services::wire::relay::relay_message::Kind::Proof as _;
use services::wire::relay::relay_message::Kind::SetService as _;
use services::wire::relay::relay_message::Kind::Stake as _;
use services::wire::relay::relay_message::Kind::Unstake as _;
use services::wire::replica as _;
use services::wire::replica::Difference as _;
use services::wire::replica::Differing as _;
use services::wire::replica::Event as _;
use services::wire::replica::Outcome as _;
use services::wire::replica::Submission as _;
use services::wire::replica::Tip as _;
use services::wire::resolution as _;
use services::wire::resolution::Attempt as _;
use services::wire::resolution::Cast as _;
use services::wire::resolution::CreditAccount as _;
use services::wire::resolution::Deposit as _;
use services::wire::resolution::Item as _;
use services::wire::resolution::KvRecord as _;
use services::wire::resolution::KvSet as _;
use services::wire::resolution::ListedVoter as _;
use services::wire::resolution::Outcome as _;
use services::wire::resolution::Outcome::Done as _;
use services::wire::resolution::Outcome::Expired as _;
use services::wire::resolution::Outcome::Failed as _;
use services::wire::resolution::Outcome::Opened as _;
use services::wire::resolution::Resolution as _;
use services::wire::resolution::ResolutionEvent as _;
use services::wire::resolution::ResolutionMessage as _;
use services::wire::resolution::Seen as _;
use services::wire::resolution::SignRelease as _;
use services::wire::resolution::SignVoters as _;
use services::wire::resolution::Signatures as _;
use services::wire::resolution::TakeBack as _;
use services::wire::resolution::ValidatorJoin as _;
use services::wire::resolution::ValidatorRemove as _;
use services::wire::resolution::Vote as _;
use services::wire::resolution::VoterList as _;
use services::wire::resolution::VoterRecord as _;
use services::wire::resolution::Waiting as _;
use services::wire::resolution::resolution_message as _;
use services::wire::resolution::resolution_message::Kind as _;
use services::wire::resolution::resolution_message::Kind::SignRelease as _;
use services::wire::resolution::resolution_message::Kind::SignVoters as _;
use services::wire::resolution::resolution_message::Kind::TakeBack as _;
use services::wire::resolution::resolution_message::Kind::Vote as _;
use services::wire::settlement as _;
use services::wire::settlement::AdjudicatorEvent as _;
use services::wire::settlement::App as _;
use services::wire::settlement::AppState as _;
use services::wire::settlement::Balances as _;
use services::wire::settlement::Close as _;
use services::wire::settlement::Closer as _;
use services::wire::settlement::Conclude as _;
use services::wire::settlement::Concluded as _;
use services::wire::settlement::Dispute as _;
use services::wire::settlement::LedgerState as _;
use services::wire::settlement::Lock as _;
use services::wire::settlement::LockDecided as _;
use services::wire::settlement::Move as _;
use services::wire::settlement::Open as _;
use services::wire::settlement::Opened as _;
use services::wire::settlement::Params as _;
use services::wire::settlement::Part as _;
use services::wire::settlement::Part::Follower as _;
use services::wire::settlement::Part::Leader as _;
use services::wire::settlement::PaymentChannel as _;
use services::wire::settlement::Progressed as _;
use services::wire::settlement::Register as _;
use services::wire::settlement::Registered as _;
use services::wire::settlement::Reveal as _;
use services::wire::settlement::Revealed as _;
use services::wire::settlement::SettlementMessage as _;
use services::wire::settlement::ShownSub as _;
use services::wire::settlement::Signed as _;
use services::wire::settlement::Sub as _;
use services::wire::settlement::SubState as _;
use services::wire::settlement::adjudicator_event as _;
use services::wire::settlement::adjudicator_event::Kind as _;
use services::wire::settlement::adjudicator_event::Kind::Concluded as _;
use services::wire::settlement::adjudicator_event::Kind::LockDecided as _;
use services::wire::settlement::adjudicator_event::Kind::Opened as _;
use services::wire::settlement::adjudicator_event::Kind::Progressed as _;
use services::wire::settlement::adjudicator_event::Kind::Registered as _;
use services::wire::settlement::settlement_message as _;
use services::wire::settlement::settlement_message::Kind as _;
use services::wire::settlement::settlement_message::Kind::Conclude as _;
use services::wire::settlement::settlement_message::Kind::Move as _;
use services::wire::settlement::settlement_message::Kind::Open as _;
use services::wire::settlement::settlement_message::Kind::Register as _;
use services::wire::settlement::settlement_message::Kind::Reveal as _;
use services::wire::setup as _;
use services::wire::setup::Asset as _;
use services::wire::setup::IdentitySignature as _;
use services::wire::setup::Issuer as _;
use services::wire::setup::Module as _;
use services::wire::setup::Outside as _;
use services::wire::setup::Setup as _;
use services::wire::setup::SetupMessage as _;
use services::wire::setup::SignedSetup as _;
use services::wire::setup::Voter as _;
use services::wire::setup::Windows as _;
use services::wire::setup::asset as _;
use services::wire::setup::asset::Source as _;
use services::wire::setup::asset::Source::Issuer as _;
use services::wire::setup::asset::Source::Outside as _;
use services::wire::setup::setup_message as _;
use services::wire::setup::setup_message::Kind as _;
use services::wire::setup::setup_message::Kind::Setup as _;

#[test]
fn methods() {
    let _ = services::Account::from_bytes;
    let _ = services::Account::to_bytes;
    let _ = services::AccountKey::account;
    let _ = services::AccountKey::from_seed;
    let _ = services::AccountKey::generate;
    let _ = services::AccountKey::seed;
    let _ = services::AccountKey::sign;
    let _ = services::BlockCtx::beats;
    let _ = services::BlockCtx::is_good;
    let _ = services::BlockCtx::is_signed;
    let _ = services::Code::from_number;
    let _ = services::Message::claimed_organisation;
    let _ = services::Message::organisation;
    let _ = services::Message::read;
    let _ = services::Message::signature_header;
    let _ = services::StateTx::cancel_due;
    let _ = services::StateTx::has_due;
    let _ = services::StateTx::remove;
    let _ = services::StateTx::set_due;
    let _ = services::account::Account::from_bytes;
    let _ = services::account::Account::to_bytes;
    let _ = services::account::AccountKey::account;
    let _ = services::account::AccountKey::from_seed;
    let _ = services::account::AccountKey::generate;
    let _ = services::account::AccountKey::seed;
    let _ = services::account::AccountKey::sign;
    let _ = services::account::Claim::new;
    let _ = services::account::Claim::verify;
    let _ = services::account::Claim::verify_all;
    let _ = services::account::Claim::verify_each;
    let _ = services::account::Purpose::signed_bytes;
    let _ = services::arbitrator::Alarm::ring;
    let _ = services::arbitrator::ArbitratorState::as_str_name;
    let _ = services::arbitrator::ArbitratorState::from_i32;
    let _ = services::arbitrator::ArbitratorState::from_str_name;
    let _ = services::arbitrator::ArbitratorState::is_valid;
    let _ = services::arbitrator::BeatStream::listen;
    let _ = services::arbitrator::ChainArbitrator::contracts;
    let _ = services::arbitrator::ChainArbitrator::force_close_contract;
    let _ = services::arbitrator::ChainArbitrator::new;
    let _ = services::arbitrator::ChainArbitrator::notify_cooperative_close;
    let _ = services::arbitrator::ChainArbitrator::resolve_contract;
    let _ = services::arbitrator::ChainArbitrator::start;
    let _ = services::arbitrator::ChainArbitrator::subscribe_channel_events;
    let _ = services::arbitrator::ChainArbitrator::update_contract_signals;
    let _ = services::arbitrator::ChainArbitrator::watch_new_channel;
    let _ = services::arbitrator::Checkpoint::new;
    let _ = services::arbitrator::Checkpoint::write;
    let _ = services::arbitrator::StateReader::new;
    let _ = services::arbitrator::StateReader::standing;
    let _ = services::arbitrator::StoreLog::new;
    let _ = services::fold::BlockCtx::beats;
    let _ = services::fold::BlockCtx::is_good;
    let _ = services::fold::BlockCtx::is_signed;
    let _ = services::fold::Code::from_number;
    let _ = services::fold::Fold::channel;
    let _ = services::fold::Fold::fold;
    let _ = services::fold::Fold::missing;
    let _ = services::fold::Fold::new;
    let _ = services::fold::Message::claimed_organisation;
    let _ = services::fold::Message::organisation;
    let _ = services::fold::Message::read;
    let _ = services::fold::Message::signature_header;
    let _ = services::fold::StateTx::cancel_due;
    let _ = services::fold::StateTx::has_due;
    let _ = services::fold::StateTx::remove;
    let _ = services::fold::StateTx::set_due;
    let _ = services::life::Life::end;
    let _ = services::life::Life::ended;
    let _ = services::listeners::Listeners::find;
    let _ = services::listeners::Listeners::open;
    let _ = services::listeners::Listeners::run;
    let _ = services::listeners::Listeners::service;
    let _ = services::listeners::Listeners::states;
    let _ = services::listeners::Listeners::take_back;
    let _ = services::listeners::Listeners::vote;
    let _ = services::listeners::Listeners::waiting;
    let _ = services::listeners::Progress::behind;
    let _ = services::listeners::Progress::note;
    let _ = services::listeners::Progress::warn;
    let _ = services::listeners::Progress::warnings;
    let _ = services::member::Invoice::read;
    let _ = services::member::Member::account;
    let _ = services::member::Member::arbitrator;
    let _ = services::member::Member::balances;
    let _ = services::member::Member::channel;
    let _ = services::member::Member::disk_trouble;
    let _ = services::member::Member::ended;
    let _ = services::member::Member::issue;
    let _ = services::member::Member::key;
    let _ = services::member::Member::listeners;
    let _ = services::member::Member::organisation;
    let _ = services::member::Member::payments;
    let _ = services::member::Member::records;
    let _ = services::member::Member::redeem;
    let _ = services::member::Member::replica;
    let _ = services::member::Member::setup;
    let _ = services::member::Member::start;
    let _ = services::member::Member::statement;
    let _ = services::member::Member::stop;
    let _ = services::member::Member::submitter;
    let _ = services::member::Member::transfer;
    let _ = services::member::Payments::close;
    let _ = services::member::Payments::close_from_backup;
    let _ = services::member::Payments::family;
    let _ = services::member::Payments::finish;
    let _ = services::member::Payments::has_incoming;
    let _ = services::member::Payments::ids;
    let _ = services::member::Payments::list;
    let _ = services::member::Payments::newest;
    let _ = services::member::Payments::open;
    let _ = services::member::Payments::open_sub;
    let _ = services::member::Payments::opened;
    let _ = services::member::Payments::pay;
    let _ = services::member::Payments::pay_all;
    let _ = services::member::Payments::pay_all_in;
    let _ = services::member::Payments::pay_in;
    let _ = services::member::Payments::preimages;
    let _ = services::member::Payments::read_invoice;
    let _ = services::member::Payments::ready;
    let _ = services::member::Payments::received;
    let _ = services::member::Payments::request;
    let _ = services::member::Payments::send_over;
    let _ = services::member::Payments::settle_sub;
    let _ = services::member::Payments::stop_signing;
    let _ = services::modules::Rules::find;
    let _ = services::modules::Rules::none;
    let _ = services::modules::Rules::register_resolution;
    let _ = services::modules::resolution::Ratio::TWO_THIRDS;
    let _ = services::modules::resolution::ResolutionConfig::new;
    let _ = services::payments::Family::state;
    let _ = services::payments::Invoice::read;
    let _ = services::payments::Payments::close;
    let _ = services::payments::Payments::close_from_backup;
    let _ = services::payments::Payments::family;
    let _ = services::payments::Payments::finish;
    let _ = services::payments::Payments::has_incoming;
    let _ = services::payments::Payments::ids;
    let _ = services::payments::Payments::list;
    let _ = services::payments::Payments::newest;
    let _ = services::payments::Payments::open;
    let _ = services::payments::Payments::open_sub;
    let _ = services::payments::Payments::opened;
    let _ = services::payments::Payments::pay;
    let _ = services::payments::Payments::pay_all;
    let _ = services::payments::Payments::pay_all_in;
    let _ = services::payments::Payments::pay_in;
    let _ = services::payments::Payments::preimages;
    let _ = services::payments::Payments::read_invoice;
    let _ = services::payments::Payments::ready;
    let _ = services::payments::Payments::received;
    let _ = services::payments::Payments::request;
    let _ = services::payments::Payments::send_over;
    let _ = services::payments::Payments::settle_sub;
    let _ = services::payments::Payments::stop_signing;
    let _ = services::payments::links::Links::dial_guard;
    let _ = services::payments::links::Links::is_connected;
    let _ = services::payments::links::Links::keep;
    let _ = services::payments::links::Links::listen;
    let _ = services::payments::links::Links::new;
    let _ = services::payments::links::Links::say;
    let _ = services::payments::pair::Pair::compare;
    let _ = services::payments::pair::Pair::complete;
    let _ = services::payments::pair::Pair::forget_settled;
    let _ = services::payments::pair::Pair::go_on;
    let _ = services::payments::pair::Pair::half;
    let _ = services::payments::pair::Pair::hashes;
    let _ = services::payments::pair::Pair::is_over;
    let _ = services::payments::pair::Pair::is_unchecked;
    let _ = services::payments::pair::Pair::locks;
    let _ = services::payments::pair::Pair::new;
    let _ = services::payments::pair::Pair::received;
    let _ = services::payments::pair::Pair::record;
    let _ = services::payments::pair::Pair::request;
    let _ = services::payments::pair::Pair::resume;
    let _ = services::payments::pair::Pair::shown_subs;
    let _ = services::payments::pair::Pair::stop;
    let _ = services::payments::pair::Pair::sub_record;
    let _ = services::payments::pair::Pair::subs;
    let _ = services::payments::pair::Step::add;
    let _ = services::payments::pair::Steps::add;
    let _ = services::preimages::Preimages::changes;
    let _ = services::preimages::Preimages::get;
    let _ = services::preimages::Preimages::learn;
    let _ = services::preimages::Preimages::open;
    let _ = services::replica::Keeper::open;
    let _ = services::replica::Keeper::take;
    let _ = services::replica::Replica::beat_digests;
    let _ = services::replica::Replica::catch_up;
    let _ = services::replica::Replica::channel;
    let _ = services::replica::Replica::disk_trouble;
    let _ = services::replica::Replica::events;
    let _ = services::replica::Replica::events_about;
    let _ = services::replica::Replica::outcome;
    let _ = services::replica::Replica::position;
    let _ = services::replica::Replica::start;
    let _ = services::store::Store::create;
    let _ = services::store::Store::open;
    let _ = services::store::Store::trouble;
    let _ = services::store::Store::view;
    let _ = services::store::Store::write;
    let _ = services::store::StoreError::is_in_use;
    let _ = services::submit::Submitter::open;
    let _ = services::submit::Submitter::start;
    let _ = services::submit::Submitter::wait_for_all;
    let _ = services::watch::AdjudicatorEvent::is_window_open;
    let _ = services::watch::AdjudicatorEvent::read;
    let _ = services::watch::AdjudicatorSub::err;
    let _ = services::watch::AdjudicatorSub::event_stream;
    let _ = services::watch::SignedState::id;
    let _ = services::watch::StatesPub::preimage;
    let _ = services::watch::StatesPub::publish;
    let _ = services::watch::channel::Events::new;
    let _ = services::watch::local::Watcher::kept;
    let _ = services::watch::local::Watcher::kept_after;
    let _ = services::watch::local::Watcher::of;
    let _ = services::watch::remote::Watcher::kept_after;
    let _ = services::wire::arbitrator::Contract::kind;
    let _ = services::wire::arbitrator::Contract::set_kind;
    let _ = services::wire::arbitrator::ContractKind::as_str_name;
    let _ = services::wire::arbitrator::ContractKind::from_i32;
    let _ = services::wire::arbitrator::ContractKind::from_str_name;
    let _ = services::wire::arbitrator::ContractKind::is_valid;
    let _ = services::wire::arbitrator::State::as_str_name;
    let _ = services::wire::arbitrator::State::from_i32;
    let _ = services::wire::arbitrator::State::from_str_name;
    let _ = services::wire::arbitrator::State::is_valid;
    let _ = services::wire::asset::asset_message::Kind::encoded_len;
    let _ = services::wire::clock::clock_message::Kind::encoded_len;
    let _ = services::wire::guard::Cursor::version;
    let _ = services::wire::guard::Problem::as_str_name;
    let _ = services::wire::guard::Problem::from_i32;
    let _ = services::wire::guard::Problem::from_str_name;
    let _ = services::wire::guard::Problem::is_valid;
    let _ = services::wire::guard::Refusal::problem;
    let _ = services::wire::guard::Refusal::set_problem;
    let _ = services::wire::guard::request::Kind::encoded_len;
    let _ = services::wire::payments::Pair::part;
    let _ = services::wire::payments::Pair::set_part;
    let _ = services::wire::payments::Request::is_refused;
    let _ = services::wire::payments::Request::part;
    let _ = services::wire::payments::Request::set_part;
    let _ = services::wire::payments::Request::set_verdict;
    let _ = services::wire::payments::Request::verdict;
    let _ = services::wire::payments::Verdict::as_str_name;
    let _ = services::wire::payments::Verdict::from_i32;
    let _ = services::wire::payments::Verdict::from_str_name;
    let _ = services::wire::payments::Verdict::is_valid;
    let _ = services::wire::payments::pair_message::Kind::encoded_len;
    let _ = services::wire::payments::request::Change::encoded_len;
    let _ = services::wire::relay::Outcome::as_str_name;
    let _ = services::wire::relay::Outcome::from_i32;
    let _ = services::wire::relay::Outcome::from_str_name;
    let _ = services::wire::relay::Outcome::is_valid;
    let _ = services::wire::relay::Settled::outcome;
    let _ = services::wire::relay::Settled::set_outcome;
    let _ = services::wire::relay::Staked::free;
    let _ = services::wire::relay::relay_event::Kind::encoded_len;
    let _ = services::wire::relay::relay_message::Kind::encoded_len;
    let _ = services::wire::resolution::Attempt::is_open;
    let _ = services::wire::resolution::Cast::is_vote;
    let _ = services::wire::resolution::Outcome::as_str_name;
    let _ = services::wire::resolution::Outcome::from_i32;
    let _ = services::wire::resolution::Outcome::from_str_name;
    let _ = services::wire::resolution::Outcome::is_valid;
    let _ = services::wire::resolution::ResolutionEvent::outcome;
    let _ = services::wire::resolution::ResolutionEvent::set_outcome;
    let _ = services::wire::resolution::VoterRecord::has_vote;
    let _ = services::wire::resolution::resolution_message::Kind::encoded_len;
    let _ = services::wire::settlement::AppState::set_turn;
    let _ = services::wire::settlement::AppState::turn;
    let _ = services::wire::settlement::Balances::is_for;
    let _ = services::wire::settlement::Balances::of;
    let _ = services::wire::settlement::Balances::of_mut;
    let _ = services::wire::settlement::Balances::sums;
    let _ = services::wire::settlement::Closer::part;
    let _ = services::wire::settlement::Closer::set_part;
    let _ = services::wire::settlement::LedgerState::ends;
    let _ = services::wire::settlement::LedgerState::is_free;
    let _ = services::wire::settlement::LedgerState::is_well_formed;
    let _ = services::wire::settlement::Lock::from;
    let _ = services::wire::settlement::Lock::set_from;
    let _ = services::wire::settlement::LockDecided::set_to;
    let _ = services::wire::settlement::LockDecided::to;
    let _ = services::wire::settlement::Move::part;
    let _ = services::wire::settlement::Move::set_part;
    let _ = services::wire::settlement::Params::account;
    let _ = services::wire::settlement::Params::claims;
    let _ = services::wire::settlement::Params::first_state;
    let _ = services::wire::settlement::Params::is_signed;
    let _ = services::wire::settlement::Params::is_well_formed;
    let _ = services::wire::settlement::Params::part_of;
    let _ = services::wire::settlement::Part::as_str_name;
    let _ = services::wire::settlement::Part::from_i32;
    let _ = services::wire::settlement::Part::from_str_name;
    let _ = services::wire::settlement::Part::is_valid;
    let _ = services::wire::settlement::Progressed::mover;
    let _ = services::wire::settlement::Progressed::set_mover;
    let _ = services::wire::settlement::SubState::is_well_formed;
    let _ = services::wire::settlement::adjudicator_event::Kind::encoded_len;
    let _ = services::wire::settlement::settlement_message::Kind::encoded_len;
    let _ = services::wire::setup::asset::Source::encoded_len;
    let _ = services::wire::setup::setup_message::Kind::encoded_len;
}

const _: fn(services::BlockCtx<'_>) = |value| {
    if let services::BlockCtx { number: _, beat: _, channel: _, setup: _, config: _, .. } = value {}
};
const _: fn(services::Message) = |value| {
    if let services::Message { module: _, data: _, sent_at: _, .. } = value {}
};
const _: fn(services::account::Purpose) = |value| {
    if let services::account::Purpose { module: _, kind: _, .. } = value {}
};
const _: fn(services::arbitrator::CloseEvent) = |value| {
    if let services::arbitrator::CloseEvent::Breach { version: _, .. } = value {}
};
const _: fn(services::arbitrator::CloseEvent) = |value| {
    if let services::arbitrator::CloseEvent::Cooperative { credited: _, .. } = value {}
};
const _: fn(services::arbitrator::CloseEvent) = |value| {
    if let services::arbitrator::CloseEvent::Local { version: _, .. } = value {}
};
const _: fn(services::arbitrator::CloseEvent) = |value| {
    if let services::arbitrator::CloseEvent::Remote { version: _, .. } = value {}
};
const _: fn(services::arbitrator::CommitSet) = |value| {
    if let services::arbitrator::CommitSet { version: _, locks: _, .. } = value {}
};
const _: fn(services::arbitrator::OpenContract) = |value| {
    if let services::arbitrator::OpenContract { id: _, what: _, asset: _, amount: _, left: _, next: _, is_due: _, is_urgent: _, .. } = value {}
};
const _: fn(services::arbitrator::Parts) = |value| {
    if let services::arbitrator::Parts { life: _, key: _, replica: _, submitter: _, store: _, preimages: _, payments: _, .. } = value {}
};
const _: fn(services::arbitrator::ResolverError) = |value| {
    if let services::arbitrator::ResolverError::Refused { code: _, message: _, .. } = value {}
};
const _: fn(services::arbitrator::ResolverKit) = |value| {
    if let services::arbitrator::ResolverKit { submitter: _, state: _, preimages: _, clock: _, checkpoint: _, log: _, payments: _, .. } = value {}
};
const _: fn(services::fold::BlockCtx<'_>) = |value| {
    if let services::fold::BlockCtx { number: _, beat: _, channel: _, setup: _, config: _, .. } = value {}
};
const _: fn(services::fold::BlockIn) = |value| {
    if let services::fold::BlockIn { number: _, messages: _, .. } = value {}
};
const _: fn(services::fold::Event) = |value| {
    if let services::fold::Event { module: _, kind: _, data: _, .. } = value {}
};
const _: fn(services::fold::FoldError) = |value| {
    if let services::fold::FoldError::NoRules { module: _, version: _, block: _, .. } = value {}
};
const _: fn(services::fold::Folded) = |value| {
    if let services::fold::Folded { writes: _, codes: _, events: _, new_beat: _, .. } = value {}
};
const _: fn(services::fold::Message) = |value| {
    if let services::fold::Message { module: _, data: _, sent_at: _, .. } = value {}
};
const _: fn(services::listeners::ListenerInfo) = |value| {
    if let services::listeners::ListenerInfo { name: _, state: _, behind: _, warnings: _, .. } = value {}
};
const _: fn(services::listeners::ListenerState) = |value| {
    if let services::listeners::ListenerState::Failed { reason: _, times: _, .. } = value {}
};
const _: fn(services::listeners::OpenResolution) = |value| {
    if let services::listeners::OpenResolution { id: _, resolution: _, votes: _, missing: _, power: _, needed: _, left: _, age: _, .. } = value {}
};
const _: fn(services::listeners::RegisterError) = |value| {
    if let services::listeners::RegisterError::NoModule { module: _, version: _, .. } = value {}
};
const _: fn(services::listeners::ResolutionInfo) = |value| {
    if let services::listeners::ResolutionInfo { id: _, kind: _, body: _, is_wanted: _, attempt: _, stage: _, .. } = value {}
};
const _: fn(services::listeners::Service) = |value| {
    if let services::listeners::Service { log: _, settings: _, organisation: _, replica: _, submitter: _, progress: _, .. } = value {}
};
const _: fn(services::listeners::Stage) = |value| {
    if let services::listeners::Stage::Done { block: _, .. } = value {}
};
const _: fn(services::listeners::Stage) = |value| {
    if let services::listeners::Stage::Over { failure: _, next: _, .. } = value {}
};
const _: fn(services::member::AssetBalance) = |value| {
    if let services::member::AssetBalance { asset: _, own: _, theirs: _, locked: _, .. } = value {}
};
const _: fn(services::member::Booking) = |value| {
    if let services::member::Booking { block: _, sent_at: _, booked: _, .. } = value {}
};
const _: fn(services::member::Invoice) = |value| {
    if let services::member::Invoice { payee: _, asset: _, amount: _, hash: _, .. } = value {}
};
const _: fn(services::member::MemberError) = |value| {
    if let services::member::MemberError::File { path: _, reason: _, .. } = value {}
};
const _: fn(services::member::MemberError) = |value| {
    if let services::member::MemberError::Listen { address: _, reason: _, .. } = value {}
};
const _: fn(services::member::MemberSettings) = |value| {
    if let services::member::MemberSettings { connection: _, folder: _, key: _, listen: _, tls: _, partners: _, guards: _, guard_for: _, without_guard: _, terms: _, .. } = value {}
};
const _: fn(services::member::MemberTls) = |value| {
    if let services::member::MemberTls { certificate: _, key: _, ca: _, .. } = value {}
};
const _: fn(services::member::Opening) = |value| {
    if let services::member::Opening { partner: _, asset: _, own: _, theirs: _, window: _, .. } = value {}
};
const _: fn(services::member::PaymentChannelInfo) = |value| {
    if let services::member::PaymentChannelInfo { id: _, partner: _, partner_name: _, assets: _, subs: _, stage: _, until: _, .. } = value {}
};
const _: fn(services::member::PaymentError) = |value| {
    if let services::member::PaymentError::NoAsset { name: _, .. } = value {}
};
const _: fn(services::member::PaymentError) = |value| {
    if let services::member::PaymentError::NoPartner { name: _, .. } = value {}
};
const _: fn(services::member::PaymentError) = |value| {
    if let services::member::PaymentError::NoWay { partner: _, amount: _, asset: _, .. } = value {}
};
const _: fn(services::member::PaymentError) = |value| {
    if let services::member::PaymentError::TooMuch { asset: _, most: _, .. } = value {}
};
const _: fn(services::member::PaymentError) = |value| {
    if let services::member::PaymentError::Unknown { id: _, .. } = value {}
};
const _: fn(services::member::Received) = |value| {
    if let services::member::Received { id: _, asset: _, amount: _, reference: _, .. } = value {}
};
const _: fn(services::member::SubInfo) = |value| {
    if let services::member::SubInfo { id: _, assets: _, .. } = value {}
};
const _: fn(services::member::Terms) = |value| {
    if let services::member::Terms { accept: _, forward: _, hop_delta: _, .. } = value {}
};
const _: fn(services::modules::custody::LeftBehind) = |value| {
    if let services::modules::custody::LeftBehind { module: _, asset: _, amount: _, .. } = value {}
};
const _: fn(services::modules::resolution::OpenResolution) = |value| {
    if let services::modules::resolution::OpenResolution { id: _, resolution: _, votes: _, missing: _, power: _, needed: _, left: _, age: _, .. } = value {}
};
const _: fn(services::modules::resolution::Ratio) = |value| {
    if let services::modules::resolution::Ratio { numerator: _, denominator: _, .. } = value {}
};
const _: fn(services::modules::resolution::RegisterError) = |value| {
    if let services::modules::resolution::RegisterError::NoModule { module: _, version: _, .. } = value {}
};
const _: fn(services::modules::resolution::ResolutionConfig) = |value| {
    if let services::modules::resolution::ResolutionConfig { threshold: _, expiry: _, check_body: _, resolve: _, .. } = value {}
};
const _: fn(services::payments::AssetBalance) = |value| {
    if let services::payments::AssetBalance { asset: _, own: _, theirs: _, locked: _, .. } = value {}
};
const _: fn(services::payments::Family) = |value| {
    if let services::payments::Family { params: _, part: _, ledger: _, half: _, subs: _, is_over: _, is_unchecked: _, .. } = value {}
};
const _: fn(services::payments::Invoice) = |value| {
    if let services::payments::Invoice { payee: _, asset: _, amount: _, hash: _, .. } = value {}
};
const _: fn(services::payments::Opening) = |value| {
    if let services::payments::Opening { partner: _, asset: _, own: _, theirs: _, window: _, .. } = value {}
};
const _: fn(services::payments::PaymentChannelInfo) = |value| {
    if let services::payments::PaymentChannelInfo { id: _, partner: _, partner_name: _, assets: _, subs: _, stage: _, until: _, .. } = value {}
};
const _: fn(services::payments::PaymentError) = |value| {
    if let services::payments::PaymentError::NoAsset { name: _, .. } = value {}
};
const _: fn(services::payments::PaymentError) = |value| {
    if let services::payments::PaymentError::NoPartner { name: _, .. } = value {}
};
const _: fn(services::payments::PaymentError) = |value| {
    if let services::payments::PaymentError::NoWay { partner: _, amount: _, asset: _, .. } = value {}
};
const _: fn(services::payments::PaymentError) = |value| {
    if let services::payments::PaymentError::TooMuch { asset: _, most: _, .. } = value {}
};
const _: fn(services::payments::PaymentError) = |value| {
    if let services::payments::PaymentError::Unknown { id: _, .. } = value {}
};
const _: fn(services::payments::Received) = |value| {
    if let services::payments::Received { id: _, asset: _, amount: _, reference: _, .. } = value {}
};
const _: fn(services::payments::SubInfo) = |value| {
    if let services::payments::SubInfo { id: _, assets: _, .. } = value {}
};
const _: fn(services::payments::Terms) = |value| {
    if let services::payments::Terms { accept: _, forward: _, hop_delta: _, .. } = value {}
};
const _: fn(services::payments::pair::About) = |value| {
    if let services::payments::pair::About { revealed: _, is_known: _, own: _, incoming: _, claim_until: _, outgoing: _, .. } = value {}
};
const _: fn(services::payments::pair::Incoming) = |value| {
    if let services::payments::pair::Incoming { asset: _, amount: _, expiry: _, .. } = value {}
};
const _: fn(services::payments::pair::Outside) = |value| {
    if let services::payments::pair::Outside { now: _, delay: _, lock_max: _, hashes: _, subs: _, is_settling: _, .. } = value {}
};
const _: fn(services::payments::pair::Standing) = |value| {
    if let services::payments::pair::Standing { is_incoming: _, is_everywhere: _, asset: _, amount: _, expiry: _, route: _, .. } = value {}
};
const _: fn(services::payments::pair::Step) = |value| {
    if let services::payments::pair::Step { is_changed: _, is_newer: _, send: _, decided: _, must_close: _, .. } = value {}
};
const _: fn(services::payments::pair::Steps) = |value| {
    if let services::payments::pair::Steps { ledger: _, subs: _, .. } = value {}
};
const _: fn(services::replica::Difference) = |value| {
    if let services::replica::Difference { module: _, blocks: _, .. } = value {}
};
const _: fn(services::replica::Position) = |value| {
    if let services::replica::Position { height: _, beat: _, next_event: _, config: _, difference: _, is_behind: _, lacks: _, trouble: _, .. } = value {}
};
const _: fn(services::replica::ReplicaError) = |value| {
    if let services::replica::ReplicaError::OtherChain { number: _, .. } = value {}
};
const _: fn(services::replica::ReplicaError) = |value| {
    if let services::replica::ReplicaError::Unreadable { number: _, reason: _, .. } = value {}
};
const _: fn(services::store::StoreError) = |value| {
    if let services::store::StoreError { path: _, reason: _, .. } = value {}
};
const _: fn(services::watch::AdjudicatorEvent) = |value| {
    if let services::watch::AdjudicatorEvent { number: _, id: _, family: _, version: _, until: _, kind: _, .. } = value {}
};
const _: fn(services::watch::AdjudicatorEventKind) = |value| {
    if let services::watch::AdjudicatorEventKind::Concluded { paid: _, .. } = value {}
};
const _: fn(services::watch::AdjudicatorEventKind) = |value| {
    if let services::watch::AdjudicatorEventKind::LockDecided { hash: _, to: _, .. } = value {}
};
const _: fn(services::watch::AdjudicatorEventKind) = |value| {
    if let services::watch::AdjudicatorEventKind::Progressed { state: _, mover: _, .. } = value {}
};
const _: fn(services::watch::AdjudicatorEventKind) = |value| {
    if let services::watch::AdjudicatorEventKind::Registered { state: _, sub: _, .. } = value {}
};
const _: fn(services::watch::SignedState) = |value| {
    if let services::watch::SignedState { params: _, sub: _, state: _, .. } = value {}
};
const _: fn(services::watch::duties::Duties) = |value| {
    if let services::watch::duties::Duties { due: _, look_at: _, clock_until: _, .. } = value {}
};
const _: fn(services::wire::arbitrator::CommitSet) = |value| {
    if let services::wire::arbitrator::CommitSet { version: _, locks: _, .. } = value {}
};
const _: fn(services::wire::arbitrator::Contract) = |value| {
    if let services::wire::arbitrator::Contract { id: _, kind: _, lock: _, is_credited: _, newest: _, .. } = value {}
};
const _: fn(services::wire::asset::AssetMessage) = |value| {
    if let services::wire::asset::AssetMessage { kind: _, .. } = value {}
};
const _: fn(services::wire::asset::Booked) = |value| {
    if let services::wire::asset::Booked { account: _, asset: _, taken: _, given: _, balance: _, reason: _, other: _, note: _, .. } = value {}
};
const _: fn(services::wire::asset::Issue) = |value| {
    if let services::wire::asset::Issue { asset: _, number: _, account: _, amount: _, .. } = value {}
};
const _: fn(services::wire::asset::Order) = |value| {
    if let services::wire::asset::Order { account: _, body: _, signature: _, .. } = value {}
};
const _: fn(services::wire::asset::Redeemed) = |value| {
    if let services::wire::asset::Redeemed { asset: _, number: _, amount: _, to: _, account: _, .. } = value {}
};
const _: fn(services::wire::asset::Redemption) = |value| {
    if let services::wire::asset::Redemption { number: _, asset: _, amount: _, to: _, .. } = value {}
};
const _: fn(services::wire::asset::Total) = |value| {
    if let services::wire::asset::Total { amount: _, next_issue: _, next_redemption: _, .. } = value {}
};
const _: fn(services::wire::asset::Transfer) = |value| {
    if let services::wire::asset::Transfer { number: _, to: _, asset: _, amount: _, note: _, .. } = value {}
};
const _: fn(services::wire::clock::ClockMessage) = |value| {
    if let services::wire::clock::ClockMessage { kind: _, .. } = value {}
};
const _: fn(services::wire::clock::Digest) = |value| {
    if let services::wire::clock::Digest { module: _, digest: _, .. } = value {}
};
const _: fn(services::wire::clock::Tick) = |value| {
    if let services::wire::clock::Tick { beat: _, digests: _, .. } = value {}
};
const _: fn(services::wire::clock::Ticked) = |value| {
    if let services::wire::clock::Ticked { organisation: _, tick: _, needed: _, .. } = value {}
};
const _: fn(services::wire::clock::Wake) = |value| {
    if let services::wire::clock::Wake { until_beat: _, .. } = value {}
};
const _: fn(services::wire::guard::Answer) = |value| {
    if let services::wire::guard::Answer { refusal: _, watched: _, .. } = value {}
};
const _: fn(services::wire::guard::Cursor) = |value| {
    if let services::wire::guard::Cursor { next: _, version: _, .. } = value {}
};
const _: fn(services::wire::guard::Refusal) = |value| {
    if let services::wire::guard::Refusal { problem: _, count: _, text: _, .. } = value {}
};
const _: fn(services::wire::guard::Request) = |value| {
    if let services::wire::guard::Request { parent: _, kind: _, .. } = value {}
};
const _: fn(services::wire::guard::Watched) = |value| {
    if let services::wire::guard::Watched { params: _, ledger: _, subs: _, preimages: _, archived: _, .. } = value {}
};
const _: fn(services::wire::payments::Accept) = |value| {
    if let services::wire::payments::Accept { signature: _, .. } = value {}
};
const _: fn(services::wire::payments::AddLock) = |value| {
    if let services::wire::payments::AddLock { asset: _, amount: _, hash: _, expiry: _, route: _, .. } = value {}
};
const _: fn(services::wire::payments::Ask) = |value| {
    if let services::wire::payments::Ask { requests: _, .. } = value {}
};
const _: fn(services::wire::payments::CancelLock) = |value| {
    if let services::wire::payments::CancelLock { hash: _, reason: _, .. } = value {}
};
const _: fn(services::wire::payments::Decline) = |value| {
    if let services::wire::payments::Decline { reason: _, .. } = value {}
};
const _: fn(services::wire::payments::Frame) = |value| {
    if let services::wire::payments::Frame { hello: _, proof: _, messages: _, .. } = value {}
};
const _: fn(services::wire::payments::Half) = |value| {
    if let services::wire::payments::Half { state: _, changes: _, .. } = value {}
};
const _: fn(services::wire::payments::Hello) = |value| {
    if let services::wire::payments::Hello { account: _, challenge: _, asks_for_guard: _, .. } = value {}
};
const _: fn(services::wire::payments::Invoice) = |value| {
    if let services::wire::payments::Invoice { payee: _, asset: _, amount: _, hash: _, signature: _, .. } = value {}
};
const _: fn(services::wire::payments::Newest) = |value| {
    if let services::wire::payments::Newest { ledger: _, subs: _, .. } = value {}
};
const _: fn(services::wire::payments::Offer) = |value| {
    if let services::wire::payments::Offer { params: _, signature: _, .. } = value {}
};
const _: fn(services::wire::payments::Onward) = |value| {
    if let services::wire::payments::Onward { hash: _, route: _, .. } = value {}
};
const _: fn(services::wire::payments::OpenSub) = |value| {
    if let services::wire::payments::OpenSub { first: _, .. } = value {}
};
const _: fn(services::wire::payments::Pair) = |value| {
    if let services::wire::payments::Pair { params: _, part: _, complete: _, last_number: _, open: _, half: _, void: _, refused: _, is_over: _, partner: _, onward: _, sub: _, leader_done: _, follower_done: _, is_restored: _, is_compared: _, .. } = value {}
};
const _: fn(services::wire::payments::PairMessage) = |value| {
    if let services::wire::payments::PairMessage { id: _, sub: _, kind: _, .. } = value {}
};
const _: fn(services::wire::payments::Pay) = |value| {
    if let services::wire::payments::Pay { asset: _, amount: _, reference: _, .. } = value {}
};
const _: fn(services::wire::payments::Proof) = |value| {
    if let services::wire::payments::Proof { signature: _, .. } = value {}
};
const _: fn(services::wire::payments::Propose) = |value| {
    if let services::wire::payments::Propose { state: _, signature: _, changes: _, is_void: _, .. } = value {}
};
const _: fn(services::wire::payments::Receivable) = |value| {
    if let services::wire::payments::Receivable { preimage: _, asset: _, amount: _, until: _, .. } = value {}
};
const _: fn(services::wire::payments::Refuse) = |value| {
    if let services::wire::payments::Refuse { version: _, reason: _, refused: _, .. } = value {}
};
const _: fn(services::wire::payments::Request) = |value| {
    if let services::wire::payments::Request { part: _, number: _, verdict: _, change: _, .. } = value {}
};
const _: fn(services::wire::payments::SettleLock) = |value| {
    if let services::wire::payments::SettleLock { preimage: _, .. } = value {}
};
const _: fn(services::wire::payments::SettleSub) = |value| {
    if let services::wire::payments::SettleSub { nonce: _, last: _, .. } = value {}
};
const _: fn(services::wire::payments::Sign) = |value| {
    if let services::wire::payments::Sign { version: _, signature: _, .. } = value {}
};
const _: fn(services::wire::relay::Challenge) = |value| {
    if let services::wire::relay::Challenge { session: _, supplier: _, numbers: _, .. } = value {}
};
const _: fn(services::wire::relay::Challenged) = |value| {
    if let services::wire::relay::Challenged { challenger: _, numbers: _, is_answered: _, .. } = value {}
};
const _: fn(services::wire::relay::Claim) = |value| {
    if let services::wire::relay::Claim { session: _, root: _, .. } = value {}
};
const _: fn(services::wire::relay::Claimed) = |value| {
    if let services::wire::relay::Claimed { root: _, challenges: _, .. } = value {}
};
const _: fn(services::wire::relay::LeafProof) = |value| {
    if let services::wire::relay::LeafProof { key: _, value: _, weight: _, bit_mask: _, num_side_nodes: _, side_nodes: _, .. } = value {}
};
const _: fn(services::wire::relay::Offer) = |value| {
    if let services::wire::relay::Offer { number: _, service: _, address: _, .. } = value {}
};
const _: fn(services::wire::relay::OpenSession) = |value| {
    if let services::wire::relay::OpenSession { number: _, service: _, suppliers: _, challengers: _, .. } = value {}
};
const _: fn(services::wire::relay::Proof) = |value| {
    if let services::wire::relay::Proof { session: _, challenger: _, leaves: _, .. } = value {}
};
const _: fn(services::wire::relay::Relay) = |value| {
    if let services::wire::relay::Relay { request: _, request_signature: _, response: _, response_signature: _, .. } = value {}
};
const _: fn(services::wire::relay::RelayEvent) = |value| {
    if let services::wire::relay::RelayEvent { session: _, supplier: _, kind: _, .. } = value {}
};
const _: fn(services::wire::relay::RelayMessage) = |value| {
    if let services::wire::relay::RelayMessage { kind: _, .. } = value {}
};
const _: fn(services::wire::relay::Request) = |value| {
    if let services::wire::relay::Request { session: _, supplier: _, number: _, payload_hash: _, .. } = value {}
};
const _: fn(services::wire::relay::Response) = |value| {
    if let services::wire::relay::Response { request_hash: _, payload_hash: _, .. } = value {}
};
const _: fn(services::wire::relay::Service) = |value| {
    if let services::wire::relay::Service { owner: _, asset: _, price: _, bond: _, .. } = value {}
};
const _: fn(services::wire::relay::SessionHeader) = |value| {
    if let services::wire::relay::SessionHeader { id: _, application: _, service: _, asset: _, price: _, bond: _, share: _, suppliers: _, challengers: _, start: _, session_end: _, grace_end: _, claim_end: _, challenge_end: _, proof_end: _, .. } = value {}
};
const _: fn(services::wire::relay::SetService) = |value| {
    if let services::wire::relay::SetService { number: _, service: _, asset: _, price: _, bond: _, .. } = value {}
};
const _: fn(services::wire::relay::Settled) = |value| {
    if let services::wire::relay::Settled { outcome: _, paid: _, .. } = value {}
};
const _: fn(services::wire::relay::Signed) = |value| {
    if let services::wire::relay::Signed { account: _, body: _, signature: _, .. } = value {}
};
const _: fn(services::wire::relay::Stake) = |value| {
    if let services::wire::relay::Stake { number: _, asset: _, amount: _, .. } = value {}
};
const _: fn(services::wire::relay::Staked) = |value| {
    if let services::wire::relay::Staked { total: _, reserved: _, .. } = value {}
};
const _: fn(services::wire::relay::Unstake) = |value| {
    if let services::wire::relay::Unstake { number: _, asset: _, amount: _, .. } = value {}
};
const _: fn(services::wire::replica::Difference) = |value| {
    if let services::wire::replica::Difference { module: _, first: _, last: _, .. } = value {}
};
const _: fn(services::wire::replica::Differing) = |value| {
    if let services::wire::replica::Differing { module: _, organisation: _, .. } = value {}
};
const _: fn(services::wire::replica::Event) = |value| {
    if let services::wire::replica::Event { block: _, sent_at: _, module: _, kind: _, data: _, .. } = value {}
};
const _: fn(services::wire::replica::Outcome) = |value| {
    if let services::wire::replica::Outcome { block: _, code: _, .. } = value {}
};
const _: fn(services::wire::replica::Submission) = |value| {
    if let services::wire::replica::Submission { module: _, data: _, envelope: _, tx_id: _, .. } = value {}
};
const _: fn(services::wire::replica::Tip) = |value| {
    if let services::wire::replica::Tip { height: _, hash: _, beat: _, next_event: _, digests: _, beat_digests: _, beat_block: _, differing: _, majority: _, same_until: _, differences: _, .. } = value {}
};
const _: fn(services::wire::resolution::Attempt) = |value| {
    if let services::wire::resolution::Attempt { number: _, next_from: _, failure: _, expiry: _, is_over: _, waits_since: _, .. } = value {}
};
const _: fn(services::wire::resolution::Cast) = |value| {
    if let services::wire::resolution::Cast { turn: _, attempt: _, term: _, is_taken_back: _, .. } = value {}
};
const _: fn(services::wire::resolution::CreditAccount) = |value| {
    if let services::wire::resolution::CreditAccount { account: _, asset: _, amount: _, source: _, .. } = value {}
};
const _: fn(services::wire::resolution::Deposit) = |value| {
    if let services::wire::resolution::Deposit { chain_id: _, contract: _, transaction: _, position: _, .. } = value {}
};
const _: fn(services::wire::resolution::Item) = |value| {
    if let services::wire::resolution::Item { id: _, r#type: _, body: _, attempt: _, turn: _, .. } = value {}
};
const _: fn(services::wire::resolution::KvRecord) = |value| {
    if let services::wire::resolution::KvRecord { value: _, changes: _, .. } = value {}
};
const _: fn(services::wire::resolution::KvSet) = |value| {
    if let services::wire::resolution::KvSet { key: _, value: _, number: _, .. } = value {}
};
const _: fn(services::wire::resolution::ListedVoter) = |value| {
    if let services::wire::resolution::ListedVoter { organisation: _, release_key: _, power: _, .. } = value {}
};
const _: fn(services::wire::resolution::Resolution) = |value| {
    if let services::wire::resolution::Resolution { r#type: _, body: _, attempt: _, expiry: _, proposer: _, .. } = value {}
};
const _: fn(services::wire::resolution::ResolutionEvent) = |value| {
    if let services::wire::resolution::ResolutionEvent { id: _, r#type: _, attempt: _, outcome: _, reason: _, .. } = value {}
};
const _: fn(services::wire::resolution::ResolutionMessage) = |value| {
    if let services::wire::resolution::ResolutionMessage { kind: _, .. } = value {}
};
const _: fn(services::wire::resolution::Seen) = |value| {
    if let services::wire::resolution::Seen { setup: _, config: _, .. } = value {}
};
const _: fn(services::wire::resolution::SignRelease) = |value| {
    if let services::wire::resolution::SignRelease { asset: _, number: _, signature: _, .. } = value {}
};
const _: fn(services::wire::resolution::SignVoters) = |value| {
    if let services::wire::resolution::SignVoters { asset: _, number: _, signature: _, .. } = value {}
};
const _: fn(services::wire::resolution::Signatures) = |value| {
    if let services::wire::resolution::Signatures { signatures: _, .. } = value {}
};
const _: fn(services::wire::resolution::TakeBack) = |value| {
    if let services::wire::resolution::TakeBack { id: _, turn: _, .. } = value {}
};
const _: fn(services::wire::resolution::ValidatorJoin) = |value| {
    if let services::wire::resolution::ValidatorJoin { organisation: _, power: _, release_key: _, number: _, .. } = value {}
};
const _: fn(services::wire::resolution::ValidatorRemove) = |value| {
    if let services::wire::resolution::ValidatorRemove { organisation: _, number: _, .. } = value {}
};
const _: fn(services::wire::resolution::Vote) = |value| {
    if let services::wire::resolution::Vote { term: _, items: _, .. } = value {}
};
const _: fn(services::wire::resolution::VoterList) = |value| {
    if let services::wire::resolution::VoterList { voters: _, .. } = value {}
};
const _: fn(services::wire::resolution::VoterRecord) = |value| {
    if let services::wire::resolution::VoterRecord { power: _, term: _, release_key: _, changes: _, is_away: _, .. } = value {}
};
const _: fn(services::wire::resolution::Waiting) = |value| {
    if let services::wire::resolution::Waiting { r#type: _, body: _, is_taken_back: _, said: _, .. } = value {}
};
const _: fn(services::wire::settlement::AdjudicatorEvent) = |value| {
    if let services::wire::settlement::AdjudicatorEvent { id: _, family: _, version: _, until: _, kind: _, .. } = value {}
};
const _: fn(services::wire::settlement::App) = |value| {
    if let services::wire::settlement::App { name: _, first: _, forced_moves: _, .. } = value {}
};
const _: fn(services::wire::settlement::AppState) = |value| {
    if let services::wire::settlement::AppState { turn: _, moves_left: _, data: _, .. } = value {}
};
const _: fn(services::wire::settlement::Balances) = |value| {
    if let services::wire::settlement::Balances { leader: _, follower: _, .. } = value {}
};
const _: fn(services::wire::settlement::Close) = |value| {
    if let services::wire::settlement::Close { id: _, .. } = value {}
};
const _: fn(services::wire::settlement::Closer) = |value| {
    if let services::wire::settlement::Closer { part: _, signature: _, .. } = value {}
};
const _: fn(services::wire::settlement::Conclude) = |value| {
    if let services::wire::settlement::Conclude { id: _, .. } = value {}
};
const _: fn(services::wire::settlement::Concluded) = |value| {
    if let services::wire::settlement::Concluded { paid: _, .. } = value {}
};
const _: fn(services::wire::settlement::Dispute) = |value| {
    if let services::wire::settlement::Dispute { end: _, forced_end: _, ledger: _, subs: _, paid: _, undecided: _, .. } = value {}
};
const _: fn(services::wire::settlement::LedgerState) = |value| {
    if let services::wire::settlement::LedgerState { id: _, version: _, balances: _, subs: _, locks: _, r#final: _, app: _, leader_done: _, follower_done: _, .. } = value {}
};
const _: fn(services::wire::settlement::Lock) = |value| {
    if let services::wire::settlement::Lock { from: _, asset: _, amount: _, hash: _, expiry: _, .. } = value {}
};
const _: fn(services::wire::settlement::LockDecided) = |value| {
    if let services::wire::settlement::LockDecided { hash: _, to: _, .. } = value {}
};
const _: fn(services::wire::settlement::Move) = |value| {
    if let services::wire::settlement::Move { id: _, part: _, state: _, signature: _, .. } = value {}
};
const _: fn(services::wire::settlement::Open) = |value| {
    if let services::wire::settlement::Open { params: _, .. } = value {}
};
const _: fn(services::wire::settlement::Opened) = |value| {
    if let services::wire::settlement::Opened { params: _, .. } = value {}
};
const _: fn(services::wire::settlement::Params) = |value| {
    if let services::wire::settlement::Params { channel: _, leader: _, follower: _, assets: _, first: _, window: _, open_until: _, nonce: _, app: _, .. } = value {}
};
const _: fn(services::wire::settlement::PaymentChannel) = |value| {
    if let services::wire::settlement::PaymentChannel { params: _, held: _, dispute: _, .. } = value {}
};
const _: fn(services::wire::settlement::Progressed) = |value| {
    if let services::wire::settlement::Progressed { state: _, mover: _, .. } = value {}
};
const _: fn(services::wire::settlement::Register) = |value| {
    if let services::wire::settlement::Register { id: _, closer: _, ledger: _, subs: _, .. } = value {}
};
const _: fn(services::wire::settlement::Registered) = |value| {
    if let services::wire::settlement::Registered { state: _, sub: _, .. } = value {}
};
const _: fn(services::wire::settlement::Reveal) = |value| {
    if let services::wire::settlement::Reveal { preimage: _, .. } = value {}
};
const _: fn(services::wire::settlement::Revealed) = |value| {
    if let services::wire::settlement::Revealed { preimage: _, beat: _, .. } = value {}
};
const _: fn(services::wire::settlement::SettlementMessage) = |value| {
    if let services::wire::settlement::SettlementMessage { kind: _, .. } = value {}
};
const _: fn(services::wire::settlement::ShownSub) = |value| {
    if let services::wire::settlement::ShownSub { sub: _, state: _, .. } = value {}
};
const _: fn(services::wire::settlement::Signed) = |value| {
    if let services::wire::settlement::Signed { body: _, leader: _, follower: _, .. } = value {}
};
const _: fn(services::wire::settlement::Sub) = |value| {
    if let services::wire::settlement::Sub { nonce: _, first: _, .. } = value {}
};
const _: fn(services::wire::settlement::SubState) = |value| {
    if let services::wire::settlement::SubState { id: _, version: _, balances: _, .. } = value {}
};
const _: fn(services::wire::setup::Asset) = |value| {
    if let services::wire::setup::Asset { name: _, unit: _, source: _, .. } = value {}
};
const _: fn(services::wire::setup::IdentitySignature) = |value| {
    if let services::wire::setup::IdentitySignature { signature_header: _, signature: _, .. } = value {}
};
const _: fn(services::wire::setup::Issuer) = |value| {
    if let services::wire::setup::Issuer { organisation: _, limit: _, .. } = value {}
};
const _: fn(services::wire::setup::Module) = |value| {
    if let services::wire::setup::Module { name: _, version: _, .. } = value {}
};
const _: fn(services::wire::setup::Outside) = |value| {
    if let services::wire::setup::Outside { chain_id: _, contract: _, .. } = value {}
};
const _: fn(services::wire::setup::Setup) = |value| {
    if let services::wire::setup::Setup { sequence: _, from_block: _, modules: _, interval_ms: _, tickers: _, voters: _, assets: _, windows: _, .. } = value {}
};
const _: fn(services::wire::setup::SetupMessage) = |value| {
    if let services::wire::setup::SetupMessage { kind: _, .. } = value {}
};
const _: fn(services::wire::setup::SignedSetup) = |value| {
    if let services::wire::setup::SignedSetup { body: _, signatures: _, .. } = value {}
};
const _: fn(services::wire::setup::Voter) = |value| {
    if let services::wire::setup::Voter { organisation: _, power: _, release_key: _, .. } = value {}
};
const _: fn(services::wire::setup::Windows) = |value| {
    if let services::wire::setup::Windows { payment_min_ms: _, payment_max_ms: _, relay_session_ms: _, relay_grace_ms: _, relay_claim_ms: _, relay_challenge_ms: _, relay_proof_ms: _, resolution_pause_ms: _, .. } = value {}
};
