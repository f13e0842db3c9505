//! The frames of Modbus TCP and RTU. It has no I/O.
//!
//! Devices add stray bytes and state wrong lengths. So a response is searched for, and its function decides its length.

/// An exception has this bit in its function code.
pub const EXCEPTION: u8 = 0x80;
const TCP_HEADER: usize = 7;

#[derive(Debug, PartialEq)]
pub struct Frame {
    /// The number of the request; RTU has none.
    pub id: Option<u16>,
    pub unit: u8,
    /// The function and its data.
    pub pdu: Vec<u8>,
}

impl Frame {
    pub fn encode(&self) -> Vec<u8> {
        let body = [&[self.unit], &self.pdu[..]].concat();
        match self.id {
            Some(id) => [&id.to_be_bytes()[..], &[0, 0], &(body.len() as u16).to_be_bytes(), &body].concat(),
            None => [&body[..], &crc(&body).to_le_bytes()].concat(),
        }
    }
}

fn crc(bytes: &[u8]) -> u16 {
    let step = |crc: u16, _| crc >> 1 ^ if crc & 1 == 1 { 0xa001 } else { 0 };
    bytes.iter().fold(0xffff, |crc, byte| (0..8).fold(crc ^ u16::from(*byte), step))
}

fn response_length(pdu: &[u8]) -> Option<usize> {
    match *pdu {
        [1..=4, count, ..] => Some(2 + usize::from(count)),
        [5 | 6 | 15 | 16, ..] => Some(5),
        [0x80..=0x90, ..] => Some(2),
        _ => None,
    }
}

/// Removes the first response with an expected number, and everything before it.
pub fn take_tcp(bytes: &mut Vec<u8>, is_expected: impl Fn(u16) -> bool) -> Option<Frame> {
    let (start, id, unit, length) = (0..bytes.len()).find_map(|at| {
        let [high, low, 0, 0, 0, _, unit, ref pdu @ ..] = bytes[at..] else { return None };
        let id = Some(u16::from_be_bytes([high, low])).filter(|id| is_expected(*id))?;
        Some((at + TCP_HEADER, id, unit, response_length(pdu)?))
    })?;
    let pdu = bytes.get(start..start + length)?.to_vec();
    bytes.drain(..start + length);
    Some(Frame { id: Some(id), unit, pdu })
}

/// Removes the first response of an expected unit with a valid checksum, and everything before it.
pub fn take_rtu(bytes: &mut Vec<u8>, is_expected: impl Fn(u8) -> bool) -> Option<Frame> {
    let found = (0..bytes.len()).filter(|at| is_expected(bytes[*at])).find_map(|at| {
        let range = at..at + 3 + response_length(&bytes[at + 1..])?;
        (crc(bytes.get(range.clone())?) == 0).then_some(range)
    })?;
    let frame = Frame { id: None, unit: bytes[found.start], pdu: bytes[found.start + 1..found.end - 2].to_vec() };
    bytes.drain(..found.end);
    Some(frame)
}

/// Whether the bytes have the beginning and the length of the response to an RTU request.
pub fn is_damaged(bytes: &[u8], request: &[u8]) -> bool {
    bytes.get(..2) == request.get(..2) && response_length(&bytes[1..]).is_some_and(|length| bytes.len() >= length + 3)
}

pub fn decode_any(bytes: &[u8]) {
    take_tcp(&mut bytes.to_vec(), |_| true);
    take_rtu(&mut bytes.to_vec(), |_| true);
    is_damaged(bytes, &[1, 3]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn response(id: Option<u16>) -> Frame {
        Frame { id, unit: 7, pdu: vec![3, 2, 0x12, 0x34] }
    }

    #[test]
    fn a_request_has_the_header_of_tcp_or_the_checksum_of_rtu() {
        let request = |id| Frame { id, unit: 1, pdu: vec![3, 0, 0, 0, 10] }.encode();
        assert_eq!(request(Some(0x0102)), [1, 2, 0, 0, 0, 6, 1, 3, 0, 0, 0, 10]);
        assert_eq!(request(None), [1, 3, 0, 0, 0, 10, 0xc5, 0xcd]);
    }

    #[test]
    fn the_function_decides_the_length_and_not_the_header() {
        let mut bytes = response(Some(9)).encode();
        bytes[5] = 200;
        assert_eq!(take_tcp(&mut bytes, |id| id == 9), Some(response(Some(9))));
    }

    #[test]
    fn a_late_response_to_another_request_is_skipped() {
        let mut bytes = [response(Some(8)).encode(), response(Some(9)).encode()].concat();
        assert_eq!(take_tcp(&mut bytes, |id| id == 9), Some(response(Some(9))));
        assert_eq!(bytes, [0; 0]);
    }

    #[test]
    fn an_incomplete_response_stays_in_the_buffer() {
        let tcp = response(Some(9)).encode();
        let rtu = response(None).encode();
        for length in 0..rtu.len() {
            assert_eq!(take_tcp(&mut tcp[..length + 4].to_vec(), |_| true), None);
            let mut bytes = rtu[..length].to_vec();
            assert_eq!((take_rtu(&mut bytes, |unit| unit == 7), bytes.len()), (None, length));
        }
    }

    #[test]
    fn a_wrong_checksum_is_damage() {
        let mut bytes = response(None).encode();
        bytes[3] ^= 1;
        assert_eq!(take_rtu(&mut bytes, |_| true), None);
        assert!(is_damaged(&bytes, &[7, 3]));
    }

    #[test]
    fn an_exception_has_two_bytes() {
        let exception = || Frame { id: None, unit: 7, pdu: vec![3 | EXCEPTION, 2] };
        assert_eq!(take_rtu(&mut exception().encode(), |unit| unit == 7), Some(exception()));
    }

    proptest! {
        #[test]
        fn a_response_is_found_after_stray_bytes(stray in prop::collection::vec(8u8.., 0..20)) {
            let mut bytes = [stray, response(None).encode()].concat();
            prop_assert_eq!(take_rtu(&mut bytes, |unit| unit == 7), Some(response(None)));
        }
    }
}
