//! What works while nothing fails.

use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, Error, EventType, GetOptions, KeyValue, LeaseGrantOptions,
    LeaseTimeToLiveOptions, PutOptions, SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse, WatchOptions, WatchStream,
};

use crate::{Outcome, expect};

fn text(kvs: &[KeyValue]) -> String {
    let pair = |kv: &KeyValue| String::from_utf8_lossy(&[kv.key(), b"=", kv.value()].concat()).into_owned();
    kvs.iter().map(pair).collect::<Vec<_>>().join(" ")
}

/// Fails unless the call was refused with these words.
fn expect_refusal<T>(outcome: Result<T, Error>, words: &str) -> Outcome {
    match outcome {
        Err(Error::GRpcStatus(status)) => expect("error message", status.message(), words),
        Err(error) => Err(error.into()),
        Ok(_) => Err(format!("expected the error {words:?}, but the call succeeded").into()),
    }
}

pub async fn keys(mut client: Client) -> Outcome {
    client.delete("keys/", Some(DeleteOptions::new().with_prefix())).await?;
    for (key, value) in [("keys/b", "1"), ("keys/a", "2"), ("keys/c", "3")] {
        client.put(key, value, None).await?;
    }
    let first = client.get("keys/b", None).await?.kvs()[0].mod_revision();
    let answer = client.put("keys/b", "4", Some(PutOptions::new().with_prev_key())).await?;
    expect("previous value", answer.prev_key().map(KeyValue::value), Some(&b"1"[..]))?;
    let all = GetOptions::new().with_prefix();
    let newest = all.clone().with_sort(SortTarget::Create, SortOrder::Descend).with_limit(2);
    let answer = client.get("keys/", Some(newest)).await?;
    expect("most recently created keys", text(answer.kvs()), "keys/c=3 keys/a=2".into())?;
    expect("(more, count)", (answer.more(), answer.count()), (true, 3))?;
    let answer = client.get("keys/", Some(all.clone().with_revision(first))).await?;
    expect("keys at an old revision", text(answer.kvs()), "keys/b=1".into())?;

    let when = [Compare::version("keys/b", CompareOp::Equal, 2), Compare::value("keys/a", CompareOp::Greater, "1")];
    let inner = Txn::new().when([Compare::create_revision("keys/x", CompareOp::NotEqual, 0)]);
    let txn = Txn::new().when(when).and_then([
        TxnOp::put("keys/d", "5", None),
        TxnOp::delete("keys/a", None),
        TxnOp::txn(inner.or_else([TxnOp::get("keys/", Some(all.clone()))])),
    ]);
    let answer = client.txn(txn).await?;
    expect("comparison succeeded", answer.succeeded(), true)?;
    let Some(TxnOpResponse::Txn(inner)) = answer.op_responses().pop() else {
        return Err("the nested transaction has no response".into());
    };
    let Some(TxnOpResponse::Get(seen)) = inner.op_responses().pop() else {
        return Err("the nested get has no response".into());
    };
    expect("keys read in the transaction", text(seen.kvs()), "keys/b=4 keys/c=3 keys/d=5".into())?;
    expect_refusal(
        client.txn(Txn::new().and_then([TxnOp::put("k", "", None), TxnOp::put("k", "", None)])).await,
        "etcdserver: duplicate key given in txn request",
    )?;
    let answer = client.delete("keys/", Some(DeleteOptions::new().with_prefix().with_prev_key())).await?;
    expect(
        "(count, deleted keys)",
        (answer.deleted(), text(answer.prev_kvs())),
        (3, "keys/b=4 keys/c=3 keys/d=5".into()),
    )
}

pub async fn leases(mut client: Client) -> Outcome {
    let granted = client.lease_grant(60, Some(LeaseGrantOptions::new())).await?;
    let lease = granted.id();
    client.put("leases/a", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut answers) = client.lease_keep_alive(lease).await?;
    for _ in 0..3 {
        keeper.keep_alive().await?;
        let answer = answers.message().await?.ok_or("the stream has ended")?;
        expect("(lease id, renewed TTL)", (answer.id(), answer.ttl()), (lease, 60))?;
    }
    let left = client.lease_time_to_live(lease, Some(LeaseTimeToLiveOptions::new().with_keys())).await?;
    expect("(granted TTL, keys)", (left.granted_ttl(), left.keys()), (60, &[b"leases/a".to_vec()][..]))?;
    client.lease_revoke(lease).await?;
    expect("keys left after the lease was revoked", client.get("leases/a", None).await?.count(), 0)?;
    expect("TTL of a revoked lease", client.lease_time_to_live(lease, None).await?.ttl(), -1)?;
    let put = client.put("leases/a", "1", Some(PutOptions::new().with_lease(lease))).await;
    expect_refusal(put, "etcdserver: requested lease not found")?;

    // One that nobody renews.
    let lease = client.lease_grant(2, None).await?.id();
    client.put("leases/b", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let mut watch = client.watch("leases/b", None).await?;
    loop {
        let answer = watch.message().await?.ok_or("the stream has ended")?;
        if answer.events().iter().any(|event| event.event_type() == EventType::Delete) {
            return Ok(());
        }
    }
}

/// The events of one watch, as text: "+value" or "-".
async fn events(stream: &mut WatchStream, watch_id: i64, count: usize) -> Outcome<String> {
    let mut told = Vec::new();
    while told.len() < count {
        let answer = stream.message().await?.ok_or("the stream has ended")?;
        if answer.watch_id() != watch_id {
            return Err(format!("got a response for watch {}, expected watch {watch_id}", answer.watch_id()).into());
        }
        for event in answer.events() {
            let value = event.kv().map(KeyValue::value_str).transpose()?.unwrap_or_default();
            told.push(if event.event_type() == EventType::Put { format!("+{value}") } else { "-".into() });
        }
    }
    Ok(told.join(" "))
}

pub async fn watches(mut client: Client) -> Outcome {
    let begin = client.put("watches/a", "1", None).await?.header().ok_or("no header")?.revision();
    client.put("watches/a", "2", None).await?;
    let options = WatchOptions::new().with_watch_id(7).with_start_revision(begin);
    let mut stream = client.watch("watches/a", Some(options)).await?;
    expect("events of the first watch", events(&mut stream, 7, 2).await?, "+1 +2".into())?;

    stream.watch("watches/b", Some(WatchOptions::new().with_watch_id(8))).await?;
    let created = stream.message().await?.ok_or("the stream has ended")?;
    expect(
        "second watch (id, created, canceled)",
        (created.watch_id(), created.created(), created.canceled()),
        (8, true, false),
    )?;
    client.put("watches/b", "3", None).await?;
    client.delete("watches/b", None).await?;
    expect("events of the second watch", events(&mut stream, 8, 2).await?, "+3 -".into())?;

    let now = client.put("elsewhere", "", None).await?.header().ok_or("no header")?.revision();
    stream.request_progress().await?;
    let progress = stream.message().await?.ok_or("the stream has ended")?;
    let revision = progress.header().map_or(0, |header| header.revision());
    expect("progress (watch id, revision is current)", (progress.watch_id(), revision >= now), (-1, true))?;

    stream.cancel(8).await?;
    let canceled = stream.message().await?.ok_or("the stream has ended")?;
    expect("cancellation (watch id, canceled)", (canceled.watch_id(), canceled.canceled()), (8, true))?;
    client.put("watches/b", "4", None).await?;
    client.put("watches/a", "5", None).await?;
    expect("events after the second watch was cancelled", events(&mut stream, 7, 1).await?, "+5".into())
}

pub async fn members(mut client: Client, schedulers: usize) -> Outcome {
    let members = client.member_list().await?;
    expect("members", members.members().len(), schedulers)?;
    let status = client.status().await?;
    let is_leader_known = members.members().iter().any(|member| member.id() == status.leader());
    expect("the leader is a member", is_leader_known, true)?;
    let alarms = client.alarm(etcd_client::AlarmAction::Get, etcd_client::AlarmType::None, None).await?;
    expect("alarms", alarms.alarms().len(), 0)
}
