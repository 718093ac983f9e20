//! Warns of certificates that are about to expire.

use super::Side;
use quorate_go::time;
use quorate_tls::Certificate;
use quorate_tls::generate::DAY;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Days before its end from which a certificate is warned of, once a day.
const WARNING_DAYS: i64 = 30;

/// A certificate that this member shows or trusts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InUse {
    pub file: String,
    pub subject: String,
    pub serial: String,
    /// Time since 1970.
    not_after: Duration,
}

impl InUse {
    pub fn new(file: &Path, certificate: &Certificate) -> InUse {
        InUse {
            file: file.display().to_string(),
            subject: certificate.common_name.clone(),
            serial: certificate.serial(),
            not_after: certificate.not_after,
        }
    }

    /// Of certificates that a metric's labels cannot tell apart, keeps the first to expire.
    pub fn distinct(mut all: Vec<InUse>) -> Vec<InUse> {
        all.sort();
        all.dedup_by(|a, b| (&a.file, &a.subject, &a.serial) == (&b.file, &b.subject, &b.serial));
        all
    }

    /// Negative once the certificate has expired.
    pub fn days_left(&self, now: Duration) -> f64 {
        (self.not_after.as_secs_f64() - now.as_secs_f64()) / DAY.as_secs_f64()
    }
}

/// The certificates that were warned of, each with the whole days that it had left.
#[derive(Default)]
pub struct ExpiryWarnings(BTreeSet<(InUse, i64)>);

impl ExpiryWarnings {
    pub fn log(&mut self, side: Side, in_use: Vec<InUse>, now: Duration) {
        for (certificate, days) in self.due(in_use, now) {
            let state = if days < 0 {
                "has expired"
            } else {
                "expires soon"
            };
            tracing::warn!(
                "side" = side.name(),
                "file" = certificate.file,
                "subject" = certificate.subject,
                "not-after" = time::seconds(certificate.not_after),
                "days-left" = days.max(0),
                "a TLS certificate {state}"
            );
        }
    }

    fn due(&mut self, in_use: Vec<InUse>, now: Duration) -> Vec<(InUse, i64)> {
        let ending = in_use.into_iter().filter_map(|certificate| {
            let days = certificate.days_left(now).floor() as i64;
            (days < WARNING_DAYS).then_some((certificate, days))
        });
        let before = std::mem::replace(&mut self.0, ending.collect());
        self.0.difference(&before).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_warned_of_once_a_day_from_thirty_days_on() {
        let certificate = InUse {
            not_after: DAY * 40,
            ..InUse::new(Path::new("a.crt"), &Certificate::default())
        };
        let mut warnings = ExpiryWarnings::default();
        let days_at = |hours: u32| {
            Some(
                warnings
                    .due(vec![certificate.clone()], DAY * hours / 24)
                    .pop()?
                    .1,
            )
        };
        assert_eq!(
            [240, 241, 263, 265, 959, 961].map(days_at),
            [None, Some(29), None, Some(28), Some(0), Some(-1)]
        );
    }
}
