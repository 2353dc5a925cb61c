use super::*;

const ORDER: &str = r#"{"id": 9007199254740993, "total": 10.50, "count": "12", "note": null, "tags": ["a", "b"],
    "buyer": {"last name": "O'Hé", "vip": false}, "lines": [{"n": 1}, {"n": 5}]}"#;

const CASES: &[(&str, Option<bool>)] = &[
    ("$[?(@.total == 10.5 && @.count > 9)]", Some(true)),
    ("$[?(@.id == 9007199254740992)]", Some(false)),
    ("$.[?(@.id>0 || @.id<0 && @.total<0)]", Some(true)),
    ("[?((@.id>0 || @.id<0) && !(@.total>=0))]", Some(false)),
    (r#"$.buyer[?(@['last name'] == 'O\'H\u00e9' && @["last name"] contains "'")]"#, Some(true)),
    ("$.buyer[?(@['last name'] =~ /o.hé/i && @.vip == false)]", Some(true)),
    ("$[?(@.count =~ /1/)]", Some(false)),
    ("$.lines[?(@.n > $.lines[0].n)]", Some(true)),
    ("$.lines[-1][?(@.n NIN [4, 5])]", Some(false)),
    ("$..[?(@.n in [5])]", Some(true)),
    ("$.lines[*].price", Some(false)),
    ("$[?(@.tags subsetof ['a','b','c'] && @.tags anyof ['b'] && @.tags noneof [])]", Some(true)),
    ("$[?(@.tags size 2 && @.tags empty false && @.lines.length() <= 2)]", Some(true)),
    ("$[?(@.absent != 1 || @.note != 1 || @.note || @.note != null)]", Some(false)),
    ("$[?(@.note == null && !@.absent && @.buyer.vip)]", Some(true)),
    ("$.buyer.vip", Some(true)),
    ("$.note", None),
    ("$.absent[?(@.n == 1)]", None),
];

#[test]
fn conditions_match_or_report_a_missing_path() {
    let order = Json::parse(ORDER).unwrap();
    for (text, expected) in CASES {
        assert_eq!(Path::parse(text).and_then(|path| path.matches(&order)), Ok(*expected), "{text}");
    }
}

#[test]
fn a_truncated_filter_is_rejected() {
    for (text, _) in CASES {
        for (end, _) in text.char_indices().skip_while(|(_, character)| *character != '?') {
            assert!(Path::parse(&text[..end]).is_err(), "{}", &text[..end]);
        }
    }
}

#[test]
fn what_is_not_implemented_is_rejected() {
    let deep = format!("$[?{}@.a{}]", "(".repeat(999), ")".repeat(999));
    for text in ["$.a == 1", "$[?(@.a = 1)]", "$[?(@.a == b)]", "$[1:2]", "$.a.sum()", "$[?(@.a[*] == 1)]", &deep] {
        assert!(Path::parse(text).is_err(), "{text}");
    }
}
