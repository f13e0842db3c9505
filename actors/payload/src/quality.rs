//! The quality of a value, in the words and numbers of control systems.

use millpond_core::value::Quality;

/// The quality that a word stands for: `GOOD`, `Uncertain_LastKnownValue`, `BadSensorFailure`. `None` for other words.
pub(super) fn of_word(word: &str) -> Option<Quality> {
    const WORDS: [(&str, Quality); 8] = [
        ("good", Quality::Good),
        ("ok", Quality::Good),
        ("valid", Quality::Good),
        ("uncertain", Quality::Uncertain),
        ("questionable", Quality::Uncertain),
        ("bad", Quality::Bad),
        ("invalid", Quality::Bad),
        ("error", Quality::Bad),
    ];
    // The values of an enum of Protobuf begin with its name.
    let word = word.rsplit_once("QUALITY_").map_or(word, |(_, rest)| rest);
    if word == "UNSPECIFIED" {
        return Some(Quality::Good);
    }
    let begins = |start: &str| word.get(..start.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(start));
    WORDS.into_iter().find(|(start, _)| begins(start)).map(|(_, quality)| quality)
}

/// The meaning of a word or code that is known to be a quality. `None` for an unknown one.
pub fn of_text(text: &str) -> Option<Quality> {
    const BAD: [&str; 9] =
        ["fail", "fault", "connect", "comm", "timeout", "stale", "offline", "out of service", "schlecht"];
    let of_enum = of_word(text);
    let text = text.trim().to_lowercase();
    let code = text.strip_prefix("0x").map_or_else(|| text.parse(), |digits| i64::from_str_radix(digits, 16));
    match text.as_str() {
        "" | "true" | "gut" | "connected" | "0x00000000" => Some(Quality::Good),
        "false" => Some(Quality::Bad),
        _ => code
            .ok()
            .map(of_code)
            .or(of_enum)
            .or_else(|| of_word(&text))
            .or_else(|| BAD.iter().any(|word| text.contains(word)).then_some(Quality::Bad)),
    }
}

/// The quality that a number stands for: an OPC quality (192 is good), a status code of OPC UA or Ignition, whose two
/// highest bits decide, or a shifted byte of PROFIBUS PA (2 and 3 are good).
pub(super) fn of_code(code: i64) -> Quality {
    let severity = match code {
        1..=3 => code,
        0..=0xff => code >> 6,
        // A signed or unsigned 32-bit number, in which 0 is good.
        _ => return [Quality::Good, Quality::Uncertain, Quality::Bad, Quality::Bad][(code as u32 >> 30) as usize],
    };
    [Quality::Bad, Quality::Uncertain, Quality::Good, Quality::Good][severity as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_begin_with_what_they_mean() {
        let check = |word: &str, expected: Option<Quality>| assert_eq!(of_word(word), expected, "{word}");
        check("GOOD", Some(Quality::Good));
        check("Good_Provisional", Some(Quality::Good));
        check("UncertainSubNormal", Some(Quality::Uncertain));
        check("BAD", Some(Quality::Bad));
        check("high", None);
        check("", None);
    }

    #[test]
    fn codes_are_those_of_opc() {
        let check = |code: i64, expected: Quality| assert_eq!(of_code(code), expected, "{code}");
        check(192, Quality::Good);
        check(216, Quality::Good);
        check(64, Quality::Uncertain);
        check(24, Quality::Bad);
        check(0, Quality::Bad);
        check(3, Quality::Good);
        check(1, Quality::Uncertain);
        check(0x4000_0000, Quality::Uncertain);
        check(0x8000_0000, Quality::Bad);
        check(-2_147_483_136, Quality::Bad);
        check(0x00dc_0000, Quality::Good);
    }
}
