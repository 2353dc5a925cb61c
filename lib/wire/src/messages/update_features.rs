//! Changes the levels of features that the cluster runs at.
//!
//! Sources: KIP-584, KIP-778.

use crate::{Message, Part};

/// A request to change the cluster's feature levels.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct UpdateFeaturesRequest {
    /// How long the client waits, in milliseconds.
    #[field(default = 60_000)]
    pub timeout_ms: i32,
    /// The changes.
    pub feature_updates: Vec<FeatureUpdateKey>,
    /// Whether to validate the updates without applying them.
    #[field(versions = 1..)]
    pub validate_only: bool,
}

/// The change of one feature.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct FeatureUpdateKey {
    /// The feature's name.
    pub feature: String,
    /// Its new level.
    pub max_version_level: i16,
    /// Whether that may be a lower one.
    #[field(versions = ..=0)]
    pub allow_downgrade: bool,
    /// 1 for an upgrade, 2 for a downgrade, 3 for one that may lose something.
    #[field(versions = 1.., default = 1)]
    pub upgrade_type: i8,
}

/// The response to [`UpdateFeaturesRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct UpdateFeaturesResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// By feature.
    #[field(versions = ..=1, ignorable)]
    pub results: Vec<UpdatableFeatureResult>,
}

/// The result for one feature.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct UpdatableFeatureResult {
    /// The feature's name.
    pub feature: String,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
