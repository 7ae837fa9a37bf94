//! Sockets and paths in virtual time.

use std::future::pending;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A socket whose peer sends `bytes` after each of these pauses, and then nothing.
fn socket(path: &Path, pauses: Vec<u32>, bytes: usize) -> Socket<DuplexStream> {
    let (near, mut far) = duplex(1 << 16);
    tokio::spawn(async move {
        for pause in pauses {
            sleep(SECOND * pause).await;
            far.write_all(&vec![0; bytes]).await.unwrap();
        }
        pending::<()>().await;
    });
    Socket::new(near, Keepalive::from_secs(1, 2), path.clone())
}

/// The bytes that arrive before the socket fails, and its life in seconds.
async fn life(mut socket: Socket<DuplexStream>) -> (usize, u64) {
    let (began, mut received) = (Instant::now(), Vec::new());
    assert_eq!(socket.read_to_end(&mut received).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    (received.len(), began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn any_byte_keeps_a_connection_alive_and_a_dead_peer_lengthens_no_timeout() {
    let path = Path::to("dead");
    assert_eq!(life(socket(&path, vec![1; 100], 1)).await, (100, 103));
    for _ in 0..5 {
        assert_eq!(life(socket(&path, vec![], 1)).await, (0, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_spurious_timeout_is_not_repeated() {
    for round_trip in 4..=9 {
        let path = Path::to(&format!("far {round_trip}"));
        assert_eq!(life(socket(&path, vec![round_trip], 1)).await, (0, 3));
        sleep(SECOND * (round_trip - 3)).await;
        assert_eq!(life(socket(&path, vec![round_trip + 1; 20], 1)).await.0, 20, "{round_trip} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocked_write_ends() {
    let error = socket(&Path::to("blocked"), vec![], 1).write_all(&[0; 1 << 17]).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_a_delay_or_a_download_only_while_it_lasts() {
    let path = Path::to("calls");
    let succeeds = async |seconds: u32| {
        let call = async {
            sleep(SECOND * seconds).await;
            io::Result::Ok(())
        };
        path.timeout(3 * SECOND, call).await.is_some()
    };
    path.raise_delay(5 * SECOND);
    for _ in 0..20 {
        assert!(succeeds(5).await);
    }
    assert!(succeeds(0).await && !succeeds(5).await);
    tokio::spawn(life(socket(&path, vec![1; 30], 4096)));
    assert!(succeeds(20).await && !succeeds(60).await);
}
