//! Tests custom resolvers and logs.

use super::*;
use state::account::ChannelTag;
use state::modules::settlement::testing::W;

/// Runs step 0, checkpoints it, and fails. Step 1 hands over to step 2, which waits for the test.
#[derive(Clone, Default)]
struct Steps {
    started: Arc<Mutex<Vec<u8>>>,
    may_end: CancellationToken,
}

struct Step(u8, Steps, ResolverKit);

impl ResolverFactory for Steps {
    fn name(&self) -> &'static str {
        "steps"
    }

    fn resolvers(&self, _: &DisputedChannel<'_>, kit: &ResolverKit) -> Vec<Box<dyn ContractResolver>> {
        vec![Box::new(Step(0, self.clone(), kit.clone()))]
    }

    fn decode(&self, bytes: &[u8], kit: ResolverKit) -> Result<Box<dyn ContractResolver>, LogError> {
        Ok(Box::new(Step(bytes[0], self.clone(), kit)))
    }
}

#[async_trait]
impl ContractResolver for Step {
    /// Deliberately equals the key of a built-in resolver.
    fn resolver_key(&self) -> Vec<u8> {
        b"balances".to_vec()
    }

    fn is_resolved(&self) -> bool {
        false
    }

    fn encode(&self) -> Vec<u8> {
        vec![self.0]
    }

    async fn resolve(
        &mut self,
        _: CancellationToken,
    ) -> Result<Option<Box<dyn ContractResolver>>, ResolverError> {
        self.1.started.lock().push(self.0);
        match self.0 {
            0 => {
                self.0 = 1;
                self.2.checkpoint.write(&*self).await?;
                Err(LogError::Unreadable.into())
            }
            1 => Ok(Some(Box::new(Step(2, self.1.clone(), self.2.clone())))),
            _ => {
                self.1.may_end.cancelled().await;
                Ok(None)
            }
        }
    }
}

struct Panics;

impl ResolverFactory for Panics {
    fn name(&self) -> &'static str {
        "panics"
    }

    fn resolvers(&self, _: &DisputedChannel<'_>, _: &ResolverKit) -> Vec<Box<dyn ContractResolver>> {
        panic!("injected panic")
    }

    fn decode(&self, _: &[u8], _: ResolverKit) -> Result<Box<dyn ContractResolver>, LogError> {
        Err(LogError::Unreadable)
    }
}

struct OtherStore(Store);

impl LogStorage for OtherStore {
    fn open(&self, _: &ChannelTag, id: &Id) -> Arc<dyn ArbitratorLog> {
        Arc::new(StoreLog::new(self.0.clone(), id.clone()))
    }

    fn ids(&self, _: &ChannelTag) -> Result<BTreeSet<Id>, LogError> {
        log::on_record(&self.0)
    }
}

async fn restart_with(agent: &mut Agent, extensions: &Extensions) {
    agent.extensions = extensions.clone();
    agent.restart().await;
}

/// Returns Bob's agent after he has closed and the registered state has been logged.
async fn closed(world: &World, extensions: &Extensions) -> Agent {
    let books = Books::default();
    books.publish(&world.pair, &world.pair.state(3, 5, 15));
    let mut agent = Agent::start_with(world.address, Disk::default(), &books, extensions.clone()).await;
    world.settle(&mut agent).await;
    let closing = agent.arbitrator.force_close_contract(world.pair.id());
    closing.await.unwrap();
    world.wait_until(&mut agent, 1).await;
    agent
}

fn open(agent: &Agent) -> Vec<&'static str> {
    let contracts = agent.arbitrator.contracts().unwrap();
    contracts.iter().map(|contract| contract.what).collect()
}

#[tokio::test]
async fn custom_resolver_resumes_and_does_not_block_payout() {
    let (world, steps) = (World::new().await, Steps::default());
    let extensions = Extensions::default().with_resolvers(Panics);
    let extensions = extensions.with_resolvers(steps.clone());
    let mut agent = closed(&world, &extensions).await;
    until(|| steps.started.lock().len() == 3).await;
    assert_eq!(open(&agent), ["balance", "custom"]);

    restart_with(&mut agent, &Extensions::default()).await;
    until(|| agent.beat() == 1).await;
    world.wait_until(&mut agent, W + 2).await;
    assert_eq!(agent.balances(), [45, 55]);
    assert_eq!(
        open(&agent),
        ["custom"],
        "the contract should wait until its factory is available"
    );

    steps.may_end.cancel();
    restart_with(&mut agent, &extensions).await;
    until(|| agent.is_resolved(&world.pair)).await;
    assert_eq!(*steps.started.lock(), [0, 1, 2, 2]);
}

#[tokio::test]
async fn log_stays_in_its_original_storage() {
    for is_started_elsewhere in [true, false] {
        let (world, other) = (World::new().await, crash::open(&Disk::default()));
        let elsewhere = Extensions::default().with_logs(OtherStore(other.clone()));
        let first = is_started_elsewhere.then(|| elsewhere.clone());
        let mut agent = closed(&world, &first.unwrap_or_default()).await;
        // The log is the only remaining record of this payment channel.
        agent.books = Books::default();
        restart_with(&mut agent, &elsewhere).await;
        until(|| agent.beat() == 1).await;
        let has_log = |store: &Store| !log::on_record(store).unwrap().is_empty();
        let logs = (has_log(&other), has_log(&agent.parts.store));
        assert_eq!(logs, (is_started_elsewhere, !is_started_elsewhere));
        assert_eq!(open(&agent), ["balance"]);
        world.wait_until(&mut agent, W + 2).await;
        until(|| agent.is_resolved(&world.pair)).await;
        assert_eq!(agent.balances(), [45, 55]);
        assert!(!has_log(&other));
    }
}
