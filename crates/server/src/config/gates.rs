//! etcd's feature gates.

use super::values::Value;
use quorate_go::number;
use std::collections::BTreeMap;

/// A line of the table.
struct Row {
    name: &'static str,
    stage: &'static str,
    default: bool,
}

macro_rules! gates {
    ($($gate:ident: $stage:literal, $default:literal;)*) => {
        /// The gates of etcd 3.7.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Gate {
            $(#[doc = $stage] $gate,)*
        }

        const GATES: &[Row] = &[$(Row {
            name: stringify!($gate),
            stage: $stage,
            default: $default,
        },)*];
    };
}

gates! {
    AllAlpha: "ALPHA", false;
    AllBeta: "BETA", false;
    CompactHashCheck: "ALPHA", false;
    FastLeaseKeepAlive: "BETA", true;
    InitialCorruptCheck: "ALPHA", false;
    LeaseCheckpoint: "ALPHA", false;
    LeaseCheckpointPersist: "ALPHA", false;
    PriorityRequest: "ALPHA", false;
    SetMemberLocalAddr: "ALPHA", false;
    StopGRPCServiceOnDefrag: "ALPHA", false;
    TxnModeWriteWithSharedBuffer: "BETA", true;
}

/// Which gates are on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureGates([bool; GATES.len()]);

impl FeatureGates {
    pub fn is_on(&self, gate: Gate) -> bool {
        self.0[gate as usize]
    }

    /// Each gate's name, its stage, and whether it is on.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        let rows = GATES.iter().zip(self.0);
        rows.map(|(row, is_on)| (row.name, row.stage, is_on))
    }
}

impl Value for FeatureGates {
    fn parse(text: &str) -> Result<Self, String> {
        let mut set = BTreeMap::new();
        for gate in text.split(',').filter(|gate| !gate.is_empty()) {
            let (name, value) = match gate.split_once('=') {
                Some((name, value)) => (name.trim(), value.trim()),
                None => return Err(format!("missing bool value for {}", gate.trim())),
            };
            let is_on = number::parse_bool(value)
                .map_err(|error| format!("invalid value of {name}={value}, err: {error}"))?;
            set.insert(name, is_on);
        }
        let is_known = |name: &&&str| GATES.iter().any(|row| row.name == **name);
        if let Some(name) = set.keys().find(|name| !is_known(name)) {
            return Err(format!("unrecognized feature gate: {name}"));
        }
        let mut gates = FeatureGates([false; GATES.len()]);
        for (row, is_on) in GATES.iter().zip(&mut gates.0) {
            let whole_stage = match row.stage {
                "ALPHA" => "AllAlpha",
                _ => "AllBeta",
            };
            let value = set.get(row.name).or(set.get(whole_stage));
            *is_on = value.copied().unwrap_or(row.default);
        }
        Ok(gates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(text: &str) -> Vec<&'static str> {
        let gates = FeatureGates::parse(text).unwrap();
        let on = gates.iter().filter(|(_, _, is_on)| *is_on);
        on.map(|(name, ..)| name).collect()
    }

    #[test]
    fn gates_are_set_one_by_one_or_by_their_stage() {
        let usual = ["FastLeaseKeepAlive", "TxnModeWriteWithSharedBuffer"];
        assert_eq!(on(""), usual);
        assert_eq!(on("AllBeta=false"), [""; 0]);
        assert_eq!(
            on("LeaseCheckpoint = true,,AllBeta=false,FastLeaseKeepAlive=1"),
            ["FastLeaseKeepAlive", "LeaseCheckpoint"]
        );
        assert_eq!(on("AllAlpha=true,PriorityRequest=false").len(), 9);
        let gates = FeatureGates::parse("LeaseCheckpoint=true").unwrap();
        assert!(gates.is_on(Gate::LeaseCheckpoint));
        assert!(!gates.is_on(Gate::LeaseCheckpointPersist));
    }

    #[test]
    fn what_is_no_gate_is_refused_in_etcds_words() {
        for (text, why) in [
            ("Nothing=true", "unrecognized feature gate: Nothing"),
            ("LeaseCheckpoint", "missing bool value for LeaseCheckpoint"),
            (
                "LeaseCheckpoint=maybe",
                "invalid value of LeaseCheckpoint=maybe, err: strconv.ParseBool: parsing \
                 \"maybe\": invalid syntax",
            ),
        ] {
            assert_eq!(FeatureGates::parse(text).unwrap_err(), why);
        }
    }
}
