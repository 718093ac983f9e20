//! Metrics of certificates and handshakes.

use super::{Credentials, Side};
use crate::metrics::text::{Kind, Page};
use quorate_go::time;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// By [`Side`].
static SHOWN: Mutex<[Weak<Credentials>; 2]> = Mutex::new([const { Weak::new() }; 2]);
static REJECTED: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];

/// Shows the metrics of these credentials from now on.
pub(super) fn show(credentials: &Arc<Credentials>) {
    let mut shown = SHOWN.lock().unwrap_or_else(PoisonError::into_inner);
    shown[credentials.side() as usize] = Arc::downgrade(credentials);
}

pub(super) fn count_rejected(side: Side) {
    REJECTED[side as usize].fetch_add(1, Ordering::Relaxed);
}

pub fn write(page: &mut Page) {
    let shown = SHOWN.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let sides: Vec<_> = shown.iter().filter_map(Weak::upgrade).collect();
    if sides.is_empty() {
        return;
    }
    let name = "quorate_tls_certificate_expiry_days";
    page.begin(
        name,
        Kind::Gauge,
        "Days until a certificate in use expires; negative afterwards.",
    );
    for credentials in &sides {
        for certificate in credentials.in_use() {
            let labels = [
                ("file", certificate.file.as_str()),
                ("serial", &certificate.serial),
                ("side", credentials.side().name()),
                ("subject", &certificate.subject),
            ];
            page.sample(name, &labels, certificate.days_left(time::now()));
        }
    }
    let name = "quorate_tls_files_unusable";
    page.begin(
        name,
        Kind::Gauge,
        "1 while changed TLS files cannot be used; the next start would fail.",
    );
    for credentials in &sides {
        page.sample(
            name,
            &[("side", credentials.side().name())],
            credentials.has_unusable_files(),
        );
    }
    let name = "quorate_tls_rejected_connections_total";
    page.begin(
        name,
        Kind::Counter,
        "Connections whose TLS handshake was begun and did not succeed.",
    );
    for side in sides.iter().map(|credentials| credentials.side()) {
        page.sample(
            name,
            &[("side", side.name())],
            REJECTED[side as usize].load(Ordering::Relaxed),
        );
    }
}
