//! Real sockets, and a clock that jumps when nothing else is to be done.

use slog::{Discard, o};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

async fn listen(protocol: Protocol, places: usize) -> (Listener, SocketAddr) {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listener = Listener::new(socket, protocol, places, &Logger::root(Discard, o!()));
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn pair(listener: &mut Listener, address: SocketAddr) -> (TcpStream, Connection) {
    let client = TcpStream::connect(address).await.unwrap();
    (client, listener.accept().await.0)
}

#[tokio::test(start_paused = true)]
async fn who_never_speaks_is_cut_off_and_who_has_spoken_may_be_silent() {
    let (mut listener, address) = listen(Protocol::GRPC, 10).await;
    let (_silent_client, mut silent) = pair(&mut listener, address).await;
    let (mut client, mut speaking) = pair(&mut listener, address).await;
    let mut buffer = [0; 24];
    let error = silent.read(&mut buffer).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);

    client.write_all(&[1; 24]).await.unwrap();
    speaking.read_exact(&mut buffer).await.unwrap();
    let nothing = tokio::time::timeout(Duration::from_secs(3600), speaking.read(&mut buffer)).await;
    assert!(nothing.is_err(), "gRPC finds out by itself who is gone");
}

#[tokio::test(start_paused = true)]
async fn without_pings_silence_ends_a_connection_at_any_time() {
    let (mut listener, address) = listen(Protocol::HTTP, 10).await;
    let (mut client, mut speaking) = pair(&mut listener, address).await;
    let mut buffer = [0; 3];
    client.write_all(b"GET").await.unwrap();
    speaking.read_exact(&mut buffer).await.unwrap();
    let began = tokio::time::Instant::now();
    assert_eq!(speaking.read(&mut buffer).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert!(began.elapsed() > FIRST_WORDS, "longer than before its first words");
}

#[tokio::test]
async fn when_all_places_are_taken_the_silent_go_first_and_then_newcomers_wait() {
    let (mut listener, address) = listen(Protocol::GRPC, 2).await;
    let (mut client, mut speaking) = pair(&mut listener, address).await;
    client.write_all(&[1; 24]).await.unwrap();
    speaking.read_exact(&mut [0; 24]).await.unwrap();
    let (_silent_client, mut silent) = pair(&mut listener, address).await;
    // A server reads from every connection, and drops one that fails.
    let cut_off = tokio::spawn(async move { silent.read(&mut [0; 1]).await.unwrap_err().kind() });
    let (mut third_client, mut third) = pair(&mut listener, address).await;
    assert_eq!(cut_off.await.unwrap(), io::ErrorKind::TimedOut);

    third_client.write_all(&[1; 24]).await.unwrap();
    third.read_exact(&mut [0; 24]).await.unwrap();
    let _fourth_client = TcpStream::connect(address).await.unwrap();
    let fourth = tokio::spawn(async move { listener.accept().await.1 });
    tokio::task::yield_now().await;
    assert!(!fourth.is_finished());
    drop(speaking);
    fourth.await.unwrap();
}

/// A connection whose first bytes have arrived.
async fn established(listener: &mut Listener, address: SocketAddr) -> (TcpStream, Connection) {
    let (mut client, mut connection) = pair(listener, address).await;
    client.write_all(&[1; 24]).await.unwrap();
    connection.read_exact(&mut [0; 24]).await.unwrap();
    (client, connection)
}

#[tokio::test]
async fn only_clients_in_the_reserve_give_way_to_new_connections() {
    let (listener, address) = listen(Protocol::GRPC, 2).await;
    let (connections, mut listener, mut clients) = (listener.connections(), listener.with_reserve(3), Vec::new());
    for number in 0..7 {
        let accepted = tokio::time::timeout(Duration::from_secs(30), established(&mut listener, address)).await;
        let (client, mut connection) = accepted.expect("no slot became free");
        tokio::spawn(async move { connection.read_u8().await });
        if number == 2 {
            connections.keep(client.local_addr().ok());
        }
        clients.push(client);
    }
    assert_eq!(connections.traffic(), [0, 1, 2, 5, 6].map(|number| (clients[number].local_addr().unwrap(), 24, 0)));
    assert_eq!(connections.closed(), 2);
}

#[tokio::test]
async fn the_end_of_an_unresponsive_connection_is_reported() {
    let (mut listener, address) = listen(Protocol::GRPC, 2).await;
    let (_frozen_client, frozen) = established(&mut listener, address).await;
    let (_, mut departed) = established(&mut listener, address).await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(20)).await;
    departed.read_u8().await.unwrap_err();
    drop(departed);
    assert_eq!(listener.connections().closed(), 0);
    drop(frozen);
    assert_eq!(listener.connections().closed(), 1);
}
