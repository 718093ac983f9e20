//! Lists as Kubernetes' API server makes them: pages at one revision, while objects are updated.

use super::LoadConfig;
use crate::client::with_client;
use crate::figures::Run;
use crate::requests;
use quorate_api::etcdserverpb::{PutRequest, RangeRequest};
use quorate_client::{Client, Result};
use std::io;
use std::time::{Duration, Instant};

const KEY_BYTES: usize = 48;
const VALUE_BYTES: usize = 1_000;
const PAGE_KEYS: i64 = 500;
/// 500 updates a second.
const UPDATE_INTERVAL: Duration = Duration::from_millis(2);

pub fn lists(config: &LoadConfig<'_>) -> io::Result<Run> {
    let server = config.start()?;
    let keys = config.size(150_000, 30_000);
    super::fill(&server, keys, KEY_BYTES, VALUE_BYTES)?;
    let (began, cpu) = (Instant::now(), server.cpu()?);
    let objects = with_client(&server, async |client| {
        let list_again = async {
            let mut objects = 0;
            while began.elapsed().as_secs() < config.size(8, 4) {
                objects += list(&client).await?;
            }
            Ok(objects)
        };
        tokio::select! {
            objects = list_again => objects,
            error = update(&client, keys) => Err(error),
        }
    })?;
    if objects % keys != 0 {
        return Err(io::Error::other(format!(
            "lists of {keys} keys had {objects} in all"
        )));
    }
    let mut run = Run::default();
    run.set(
        "pages.cpu",
        (server.cpu()? - cpu).as_secs_f64() * 1e6 / objects as f64,
    );
    run.set("pages.rate", objects as f64 / began.elapsed().as_secs_f64());
    Ok(run)
}

/// Reads all keys with a RangeStream for each page, and returns their number.
async fn list(client: &Client) -> Result<u64> {
    let mut page = RangeRequest {
        key: requests::PREFIX.into(),
        range_end: requests::PREFIX_END.into(),
        limit: PAGE_KEYS,
        ..RangeRequest::default()
    };
    let (mut objects, mut more) = (0, true);
    while std::mem::take(&mut more) {
        let mut stream = client.range_stream(page.clone()).await?;
        while let Some(chunk) = stream.next().await? {
            objects += chunk.kvs.len() as u64;
            more = chunk.more;
            if let Some(last) = chunk.kvs.last() {
                page.key = [&last.key[..], b"\0"].concat().into();
            }
            if let Some(header) = chunk.header.filter(|_| page.revision == 0) {
                page.revision = header.revision;
            }
        }
    }
    Ok(objects)
}

/// Updates keys until a put fails.
async fn update(client: &Client, keys: u64) -> quorate_client::Error {
    let (mut ticks, mut number) = (tokio::time::interval(UPDATE_INTERVAL), 0);
    loop {
        ticks.tick().await;
        number = (number + 1) % keys;
        let put = PutRequest {
            key: requests::key(requests::shuffled(number, keys), KEY_BYTES).into(),
            value: requests::value(VALUE_BYTES, number).into(),
            ..PutRequest::default()
        };
        if let Err(error) = client.put(put).await {
            return error;
        }
    }
}
