//! Section `Metrics`.

use ::settings::{Assembly, Listen};

use crate::config::{MetricsProvider, Statsd, StatsdNetwork};

pub(super) fn metrics(assembly: &mut Assembly<'_>) -> MetricsProvider {
    match assembly.values.text("Metrics.Provider") {
        "prometheus" => MetricsProvider::Prometheus,
        "statsd" => MetricsProvider::Statsd(statsd(assembly)),
        _ => MetricsProvider::Disabled,
    }
}

fn statsd(assembly: &mut Assembly<'_>) -> Statsd {
    let written = assembly.values.text("Metrics.Statsd.Address");
    let mut address = written.to_owned();
    match Listen::parse(written).filter(|server| server.port != 0) {
        Some(server) if server.host.is_empty() => address = format!("127.0.0.1:{}", server.port),
        Some(_) => {}
        None => {
            let what = format!("Metrics.Statsd.Address is '{written}', expected HOST:PORT");
            assembly.problem("Metrics.Statsd.Address", what);
        }
    }
    Statsd {
        network: match assembly.values.text("Metrics.Statsd.Network") {
            "tcp" => StatsdNetwork::Tcp,
            _ => StatsdNetwork::Udp,
        },
        address,
        write_interval: assembly.values.duration("Metrics.Statsd.WriteInterval"),
        prefix: assembly.values.text("Metrics.Statsd.Prefix").to_owned(),
    }
}
