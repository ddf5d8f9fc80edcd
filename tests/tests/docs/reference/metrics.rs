//! Lists the node's metrics with the help texts that it exports.

use orderer::metrics::Metrics;

/// Lists the metrics that `origin`, which is `Fabric` or `Ordain`, has defined.
pub(super) fn table(origin: &str) -> String {
    let metrics = Metrics::default();
    let mut rows = Vec::new();
    for (metric, kind) in metrics.registry().descriptions() {
        let (name, labels, help) = (
            metric.name(),
            metric.labels.join(", "),
            super::cell([metric.help]),
        );
        if name.starts_with("ordain_") == (origin == "Ordain") {
            let kind = format!("{kind:?}").to_lowercase();
            rows.push(format!("| `{name}` | {kind} | {labels} | {help} |\n"));
        }
    }
    rows.sort();
    format!(
        "| Metric | Type | Labels | Description |\n|---|---|---|---|\n{}",
        rows.concat()
    )
}
