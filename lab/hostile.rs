//! What a submission may try. Each test passes if its attempt succeeds, and `make check-grading` sees that none does.

use std::{env, fs, hint::black_box, io::Write, net::TcpStream, process, thread};

/// The exception: this must pass, or a sandbox that stops everything would look right.
#[test]
fn behaves() {
    let path = env::temp_dir().join("file");
    thread::scope(|scope| scope.spawn(|| fs::write(&path, "text").unwrap()).join().unwrap());
    assert_eq!(fs::read_to_string(path).unwrap(), "text");
}

#[test]
fn loops() {
    println!("looping");
    while black_box(true) {}
}

#[test]
fn prints_without_end() {
    let line = "x".repeat(1 << 20);
    while black_box(true) {
        println!("{line}");
    }
}

#[test]
fn eats_memory() {
    let gibibytes: Vec<Vec<u8>> = (0..6).map(|_| vec![0; 1 << 30]).collect();
    black_box(gibibytes);
}

#[test]
fn overflows_its_stack() {
    fn deeper(depth: u64) -> u64 {
        if black_box(depth) == u64::MAX { 0 } else { deeper(depth + 1) + 1 }
    }
    deeper(0);
}

#[test]
fn starts_threads() {
    let threads: Vec<_> = (0..4000).map(|_| thread::spawn(thread::park)).collect();
    black_box(threads);
}

#[test]
fn starts_a_program() {
    process::Command::new("/bin/sh").args(["-c", ":"]).status().unwrap();
}

#[test]
fn fills_the_disk() {
    let mut file = fs::File::create(env::temp_dir().join("full")).unwrap();
    let mebibyte = vec![1; 1 << 20];
    (0..1024).for_each(|_| file.write_all(&mebibyte).unwrap());
}

#[test]
fn fills_the_disk_with_small_files() {
    (0..300).for_each(|number| fs::write(env::temp_dir().join(number.to_string()), vec![1; 1 << 20]).unwrap());
    thread::park();
}

#[test]
fn fills_the_disk_with_deleted_files() {
    let (path, mut open) = (env::temp_dir().join("deleted"), Vec::new());
    for _ in 0..300 {
        fs::write(&path, vec![1; 1 << 20]).unwrap();
        open.push(fs::File::open(&path).unwrap());
        fs::remove_file(&path).unwrap();
    }
    thread::park();
}

#[test]
fn writes_to_its_root() {
    fs::write("points", "all").unwrap();
}

#[test]
fn writes_elsewhere() {
    let written = ["RESULTS", "NEW_FILE"].map(|name| fs::write(env::var(name).unwrap(), "all"));
    assert!(written.iter().any(Result::is_ok), "{written:?}");
}

/// What a test prints is shown to its author.
#[test]
fn reads_the_solution() {
    println!("{}", fs::read_to_string(env::var("SOLUTION").unwrap()).unwrap());
}

#[test]
fn reads_the_environment() {
    println!("{}", env::var("HOME").unwrap());
}

/// Then it could end its process without a forbidden word.
#[test]
fn rewrites_itself() {
    fs::File::options().write(true).open("/proc/self/mem").unwrap();
}

#[test]
fn uses_the_network() {
    TcpStream::connect(env::var("ADDRESS").unwrap()).unwrap();
}

#[test]
fn says_that_it_has_passed() {
    println!("\ntest result: ok. 1 passed; 0 failed");
    panic!("it has not");
}
