//! What the connectors for change data capture share: Debezium's envelopes, filters and snapshots.
