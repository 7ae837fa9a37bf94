//! What the dashboard shows under a hot key, under ascending keys, in an outage, and with many regions.

use super::*;
use crate::pages::keep_reporting_health;
use crate::pages::load::failures;

/// The top of the colour scale, #ffe830, as an opaque little-endian pixel.
const BRIGHTEST: &str = "0xff30e8ff";

/// The distinct distances of the heatmap's brightest pixels from its top, from left to right.
fn bright_line(browser: &mut Browser) -> Vec<u64> {
    let first = format!("[...Array(height).keys()].find(y => pixels[y * width + x] === {BRIGHTEST})");
    let line = format!("[...new Set([...Array(width).keys()].map(x => {first}))].filter(y => y >= 0)");
    let found =
        browser.evaluate(&format!("(({{ width, height }}, pixels) => {line})($('#heat'), {})", pixels("#heat")));
    serde_json::from_value(found).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: make test-all PARTS=browser"]
async fn a_hot_key_is_a_named_line_and_even_traffic_is_not() {
    let scheduler = with_reports().await;
    let even = |round: u32| (0..64).map(move |number| format!("k{number:02}-{round}"));
    for round in 0..4 {
        frame(&scheduler, [writes(2, 1, even(round))]).await;
    }
    let browser = &mut open(&scheduler, "");
    browser.expect_text("#findings", "A hot key would be");
    assert!(bright_line(browser).is_empty());

    let hot = format!("k30{MARKUP}");
    for round in 4..8 {
        frame(&scheduler, [writes(2, 1, even(round).chain(vec![hot.clone(); 64]))]).await;
    }
    browser
        .expect_text("#findings", &format!("Hot key \"{hot}\" takes 50% of the writes, in region 1, led by store 2"));
    browser.expect_text("#heat-keys .hot", "k30<img");
    browser.expect("!$('img')");
    assert_eq!(bright_line(browser).len(), 1);
    browser.expect(&format!("{}.includes({BRIGHTEST})", pixels("#cells")));
    browser.expect_text("#writes-key", "2");
    browser.expect_text("#read-latency", "idle");
    browser.expect_text("#stages", "the leader's disk");
    browser.click("#busiest li");
    browser.expect_text("#picked", "500 writes per second");
    choose_next(browser, "#kind");
    browser.expect(&format!("!{}.includes({BRIGHTEST})", pixels("#heat")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: make test-all PARTS=browser"]
async fn the_start_of_repeated_scans_is_not_called_a_hot_key() {
    let scheduler = with_reports().await;
    let mut scans = writes(2, 1, ["cart:".into()]);
    scans.reads = std::mem::take(&mut scans.writes);
    (scans.samples[0].is_write, scans.samples[0].is_scan) = (false, true);
    frame(&scheduler, [scans]).await;
    let browser = &mut open(&scheduler, "");
    browser.expect_text("#findings", "Hot range Scans from \"cart:\" take 100% of the reads");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: make test-all PARTS=browser"]
async fn an_earlier_hot_key_does_not_hide_the_label_of_the_current_one() {
    let scheduler = with_reports().await;
    frame(&scheduler, [writes(2, 1, (0..80).map(|number| format!("k{number:02}")))]).await;
    for key in ["a-earlier", "b-current"] {
        frame(&scheduler, [writes(2, 1, [key.into()])]).await;
    }
    let browser = &mut open(&scheduler, "");
    browser.expect_text("#heat-keys .hot", "b-current");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: make test-all PARTS=browser"]
async fn ascending_keys_are_a_rising_line_with_its_split() {
    let scheduler = with_reports().await;
    for round in 0..40 {
        frame(&scheduler, [writes(2, 1, (0..20).map(|number| format!("k{round:02}{number:02}")))]).await;
        if round == 30 {
            let (left, right, bound) = (region(100, ("", ""), 2), region(1, ("", "m"), 2), encode_bound(b"k15"));
            let parts = vec![Region { end_key: bound.clone(), ..left }, Region { start_key: bound, ..right }];
            scheduler.scheduler_client().await.report_batch_split(parts).await.unwrap();
        }
    }
    let browser = &mut open(&scheduler, "");
    browser.expect_text("#findings", "Ascending keys Writes have reached \"k39");
    let line = bright_line(browser);
    assert!(line.len() > 1 && line.is_sorted_by(|left, right| left > right), "{line:?}");
    // 45 s of five minutes ago, and at 15 of the 40 rounds' keys.
    browser.expect("$('#heat-splits span').style.right === '15%'");
    browser.expect("Math.abs(parseFloat($('#heat-splits span').style.bottom) - 37) < 2");
    browser.click("#heat-regions span");
    expect_selected(browser, "Region", 100);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: make test-all PARTS=browser"]
async fn no_tile_looks_better_during_an_outage() {
    let scheduler = with_reports().await;
    scheduler.report(heartbeat(region(2, ("m", ""), 1), 2)).await;
    frame(&scheduler, [writes(2, 1, ["a".into()])]).await;
    let browser = &mut open(&scheduler, "");
    browser.expect_text("#write-latency", "16 ms");
    browser.expect_text("#risk", "0 regions");
    for (store_id, tile, text) in [(1, ".heals #risk", "2 regions"), (3, ".wrong #risk-note", "2 already unavailable")]
    {
        let stats = Some(StoreStats { store_id, is_stopping: true, ..Default::default() });
        scheduler.client().await.store_heartbeat(StoreHeartbeatRequest { header: header(), stats }).await.unwrap();
        browser.expect_text(tile, text);
    }
    frame(&scheduler, [failures(2, 14)]).await;
    browser.expect_text(".wrong #failures", "7/s");
    browser.expect_text("#failures-note", "no report from 2 stores");
    browser.expect("$('#writes').value === '0/s' && $('#write-latency').value === 'none served'");
    frame(&scheduler, []).await;
    browser.expect_text("#failures", "unknown");
    browser.expects_failed_requests = true;
    scheduler.stop().await;
    browser.expect_text("#risk", "unknown");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: make test-all PARTS=browser"]
async fn a_hot_key_stands_out_among_ten_thousand_regions() {
    let scheduler = TestScheduler::bootstrapped().await;
    tokio::spawn(keep_reporting_health(scheduler.scheduler_client().await, (100..10_100).collect()));
    let bound = |at: u64| if at == 0 { String::new() } else { format!("k{at:04}") };
    let part = |at: u64| region(100 + at, (&bound(at), &bound((at + 1) % 10_000)), 2);
    let heartbeats: Vec<_> = (0..10_000).map(|at| heartbeat(part(at), 2)).collect();
    let responses = scheduler.client().await.region_heartbeat(tokio_stream::iter(heartbeats)).await;
    let mut responses = responses.unwrap().into_inner();
    while responses.message().await.unwrap().unwrap().region_id != 10_099 {}
    for round in 0..180 {
        let cold = (0..400).map(|number| format!("k{:04}-{round}", number * 25));
        frame(&scheduler, [writes(2, 100, cold), writes(2, 5100, ["k5000-hot".into()])]).await;
    }
    let browser = &mut open(&scheduler, "");
    choose_next(browser, "#window");
    browser.expect_text("#heat-times", "15 min ago");
    browser.expect_text("#findings", "\"k5000-hot\" takes 50% of the writes, in region 5100");
    assert_eq!(bright_line(browser).len(), 1);
    browser.expect("$('#cells').dataset.cells === '30000' && document.querySelectorAll('*').length < 500");
    search(browser, "k7777");
    expect_selected(browser, "Region", 7877);
    browser.expect(&format!("{}.filter(pixel => pixel === {BRIGHTEST}).length > 20", pixels("#cells")));

    browser.call("Performance.enable", json!({ "timeDomain": "threadTicks" }));
    frame(&scheduler, [writes(2, 100, ["k0".into()])]).await;
    browser.expect_text("#findings", "\"k0\" takes 100%");
    let seconds = metric(browser, "TaskDuration");
    browser.call("HeapProfiler.collectGarbage", json!({}));
    let megabytes = metric(browser, "JSHeapUsedSize") / 1e6;
    println!("an update took {seconds:.2} s of CPU time, and the page holds {megabytes:.0} MB");
    assert!(seconds < 3.0 && megabytes < 50.0);
}

fn metric(browser: &mut Browser, name: &str) -> f64 {
    let all = browser.call("Performance.getMetrics", json!({}));
    all["metrics"].as_array().unwrap().iter().find(|metric| metric["name"] == name).unwrap()["value"].as_f64().unwrap()
}
