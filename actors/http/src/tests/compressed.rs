use std::io::Read;

use flate2::read::GzDecoder;

use super::*;

/// The raw response.
async fn fetch(server: &Opened, path: &str, headers: &str) -> (String, Vec<u8>) {
    let mut stream = server.env.net.connect("127.0.0.1", server.addr.port()).await.expect("a connection");
    let head = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).await.expect("a listener that reads");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.expect("an answer");
    let end = answer.windows(4).position(|part| part == b"\r\n\r\n").expect("a head");
    (String::from_utf8_lossy(&answer[..end]).to_lowercase(), answer[end + 4..].to_vec())
}

#[tokio::test]
async fn json_is_compressed_for_clients_that_accept_it() {
    let server = open_to_all().await;
    let (head, plain) = fetch(&server, "/openapi.json", "").await;
    assert!(!head.contains("content-encoding"), "{head}");
    let (head, packed) = fetch(&server, "/openapi.json", "accept-encoding: br, gzip;q=0.8\r\n").await;
    assert!(head.contains("content-encoding: gzip") && head.contains("vary: accept-encoding"), "{head}");
    assert!(packed.len() < plain.len() / 3, "{} of {} bytes", packed.len(), plain.len());
    let mut unpacked = Vec::new();
    GzDecoder::new(&packed[..]).read_to_end(&mut unpacked).expect("gzip");
    assert_eq!(unpacked, plain);
    let (head, refused) = fetch(&server, "/openapi.json", "accept-encoding: gzip;q=0\r\n").await;
    assert!(!head.contains("content-encoding") && refused == plain, "{head}");
    let (head, _) = fetch(&server, "/healthz", "accept-encoding: gzip\r\n").await;
    assert!(!head.contains("content-encoding"), "it is short: {head}");
}
