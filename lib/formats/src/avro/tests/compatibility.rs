use super::{chain, joined, record, schema};
use crate::INCOMPATIBILITIES_MAX;

fn broken(reader: &str, writer: &str) -> Vec<String> {
    schema(reader).check_reads(&schema(writer)).iter().map(|found| format!("{} {}", found.rule, found.path)).collect()
}

#[track_caller]
fn check(reader: &str, writer: &str, expected: &[&str]) {
    assert_eq!(broken(reader, writer), expected);
}

#[test]
fn primitives_are_read_as_themselves_or_promoted() {
    let names = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
    let promotions = "int>long int>float int>double long>float long>double float>double bytes>string string>bytes";
    for (writer, reader) in names.iter().flat_map(|writer| names.map(|reader| (*writer, reader))) {
        let reads = writer == reader || promotions.contains(&format!("{writer}>{reader}"));
        let reader = format!("'{reader}'");
        let writer = format!("'{writer}'");
        check(&reader, &writer, if reads { &[] } else { &["TYPE_MISMATCH /"] });
        check(&format!("[{reader}]"), &writer, if reads { &[] } else { &["MISSING_UNION_BRANCH /"] });
    }
}

#[test]
fn every_rule_has_a_pair_on_either_side() {
    let r = |fields: &[&str]| record("R", "", fields);
    let named = |name: &str, aliases: &str| record(name, &format!(",'aliases':[{aliases}]"), &[]);
    let enumeration = |rest: &str| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let fixed = |name: &str, size: u8| format!("{{'type':'fixed','name':'{name}','size':{size}}}");
    let array = |items: &str| format!("{{'type':'array','items':'{items}'}}");
    let map = |values: &str| format!("{{'type':'map','values':'{values}'}}");
    let a = "'name':'a','type':'int'";
    let b = "'name':'b','type':'int'";
    let b_or_0 = &format!("{b},'default':0");
    let b_was_a = &format!("{b},'aliases':['a','b']");
    let missing_default = "READER_FIELD_MISSING_DEFAULT_VALUE /fields/0";
    // The writer, a reader that reads it, one that does not, and why.
    let cases: [(&str, &str, &str, &str); 19] = [
        (&array("int"), &array("long"), &array("null"), "TYPE_MISMATCH /items"),
        (&map("int"), &map("long"), &map("null"), "TYPE_MISMATCH /values"),
        (&map("int"), &map("int"), &array("int"), "TYPE_MISMATCH /"),
        ("{'type':'int','logicalType':'date'}", "'int'", "'string'", "TYPE_MISMATCH /"),
        (&fixed("F", 2), &fixed("F", 2), &fixed("F", 3), "FIXED_SIZE_MISMATCH /size"),
        (&fixed("F", 2), &fixed("n.F", 2), &fixed("G", 2), "NAME_MISMATCH /name"),
        (&named("n.A", ""), &named("n.B", "'A'"), &named("m.B", "'A'"), "NAME_MISMATCH /name"),
        (&named("A", "'B'"), &named("A", ""), &named("B", ""), "NAME_MISMATCH /name"),
        (&enumeration("['A']"), &enumeration("['B','A']"), &enumeration("['B']"), "MISSING_ENUM_SYMBOLS /symbols"),
        (
            &enumeration("['A']"),
            &enumeration("['B'],'default':'B'"),
            &enumeration("[]"),
            "MISSING_ENUM_SYMBOLS /symbols",
        ),
        (&r(&[a]), &r(&[b_or_0]), &r(&[b, a]), missing_default),
        (&r(&[a]), &r(&[b_was_a]), &r(&[b]), missing_default),
        (&r(&[b_was_a]), &r(&[]), &r(&[a]), missing_default),
        (&r(&[a, b]), &r(&[b, a]), &r(&[b_was_a]), "AMBIGUOUS_FIELD_ALIAS /fields/0"),
        (&r(&[a]), &r(&["'name':'a','type':'long'"]), &r(&["'name':'a','type':'R'"]), "TYPE_MISMATCH /fields/0/type"),
        ("['int','long']", "'long'", "'int'", "TYPE_MISMATCH /"),
        ("['null','int']", "['long','string','null']", "['null','string']", "MISSING_UNION_BRANCH /1"),
        (&array("int"), &format!("['null',{}]", array("long")), "[]", "MISSING_UNION_BRANCH /"),
        (
            &named("A", ""),
            &format!("[{}]", named("B", "'A'")),
            &format!("[{}]", named("B", "")),
            "MISSING_UNION_BRANCH /",
        ),
    ];
    for (writer, reader, other, reason) in cases {
        assert_eq!(broken(reader, writer), [""; 0], "{reader} reads {writer}");
        assert_eq!(broken(other, writer), [reason], "{other} does not read {writer}");
    }
}

#[test]
fn a_union_tries_every_branch_of_the_name_and_explains_the_likeliest() {
    let with = |name: &str, ty: &str| record(name, "", &[&format!("'name':'f','type':'{ty}'")]);
    let union = |ty: &str| format!("[{},{}]", with("b.R", ty), with("a.R", "int"));
    check(&union("long"), &with("a.R", "long"), &[]);
    check(&union("int"), &with("a.R", "long"), &["MISSING_UNION_BRANCH /", "TYPE_MISMATCH /1/fields/0/type"]);
}

#[test]
fn a_recursive_type_is_blamed_once() {
    let list =
        |ty: &str| record("L", "", &["'name':'tail','type':['null','L']", &format!("'name':'head','type':{ty}")]);
    check(&list("'long'"), &list("'int'"), &[]);
    check(&list("'int'"), &list("'long'"), &["TYPE_MISMATCH /fields/1/type"]);
}

/// Java assumes that `a.A` fits while it examines `B`, keeps that result when `a.A` fails, and calls this compatible.
#[test]
fn a_type_that_needs_a_failed_branch_fails_too() {
    let inner = format!("'name':'b','type':{}", record("B", "", &["'name':'a','type':['null','a.A']"]));
    let outer = |ty: &str| record("a.A", "", &[&inner, &format!("'name':'n','type':'{ty}'")]);
    let root = |ty: &str| record("R", "", &[&format!("'name':'x','type':{ty}"), "'name':'y','type':'a.B'"]);
    let reader = root(&format!("[{},{}]", outer("int"), record("b.A", "", &[])));
    assert_eq!(broken(&reader, &root(&outer("long")))[0], "MISSING_UNION_BRANCH /fields/1/type/fields/0/type/1");
}

#[test]
fn long_chains_and_shared_types_need_neither_stack_nor_exponential_time() {
    check(&chain(3000, 2, "long"), &chain(3000, 2, "int"), &[]);
    let only_last = chain(3000, 2, "int").replace("'name':'all'", "'name':'unread','default':0");
    let found = broken(&only_last, &chain(3000, 2, "long"));
    assert_eq!(found, [format!("TYPE_MISMATCH /fields/1/type{}", "/fields/0/type".repeat(3001))]);
}

#[test]
fn a_wide_union_of_namesakes_stays_within_the_budget() {
    let union =
        format!("[{}]", joined(3000, |n| record(&format!("n{n}.V"), "", &[&format!("'name':'f{n}','type':'int'")])));
    check(&union, &union, &[]);
}

#[test]
fn cost_and_the_number_of_reasons_are_limited() {
    let wide = |count, name: &str| {
        let fields = joined(count, |n| format!("{{'name':'{name}{n}','type':'int'}}"));
        format!("{{'type':'record','name':'V','fields':[{fields}]}}")
    };
    assert_eq!(broken(&wide(500, "f"), &wide(0, "")).len(), INCOMPATIBILITIES_MAX);
    let many = format!("[{}]", joined(1000, |n| record(&format!("n{n}.V"), "", &[])));
    check(&wide(5, &"f".repeat(20_000)), &many, &["COMPARISON_TOO_COMPLEX /"]);
}

#[test]
fn a_logical_type_is_incompatible_only_if_its_values_change_their_meaning() {
    let list_of = |ty: &str| {
        let value = format!("'name':'value','type':['null',{ty}]");
        record("R", "", &["'name':'next','type':['null','R']", &value])
    };
    let changes = |old: &str, new: &str| broken(&list_of(new), &list_of(old));
    let decimal = |precision: u8, scale: u8| {
        format!("{{'type':'bytes','logicalType':'decimal','precision':{precision},'scale':{scale}}}")
    };
    let long = |name: &str| format!("{{'type':'long','logicalType':'{name}'}}");
    let millis = long("timestamp-millis");
    let debezium = |ty: &str, name: &str| format!("{{'type':'{ty}','connect.name':'io.debezium.time.{name}'}}");
    let connect = "{'type':'long','connect.name':'org.apache.kafka.connect.data.Timestamp'}";

    for (old, new) in [
        (decimal(9, 2), decimal(9, 4)),
        ("'string'".to_owned(), decimal(9, 2)),
        (decimal(9, 2), "'string'".to_owned()),
        (decimal(9, 2), "{'type':'bytes','logicalType':'big-decimal'}".to_owned()),
        ("{'type':'int','logicalType':'date'}".to_owned(), millis.clone()),
        (millis.clone(), long("timestamp-micros")),
        (millis.clone(), long("timestamp-nanos")),
        (long("timestamp-nanos"), long("local-timestamp-nanos")),
        (millis.clone(), format!("{},'double'", long("timestamp-micros"))),
        (debezium("long", "MicroTimestamp"), millis.clone()),
        (debezium("long", "MicroTimestamp"), connect.to_owned()),
        (debezium("int", "Date"), debezium("long", "Timestamp")),
        (debezium("int", "Time"), debezium("long", "MicroTime")),
        (debezium("int", "Year"), debezium("int", "Date")),
        (debezium("string", "ZonedTime"), debezium("string", "ZonedTimestamp")),
    ] {
        assert_eq!(changes(&old, &new), ["LOGICAL_TYPE_MISMATCH /fields/1/type"], "{old} to {new}");
    }
    for (old, new) in [
        (debezium("long", "Timestamp"), millis.clone()),
        (debezium("long", "Timestamp"), connect.to_owned()),
        (debezium("long", "MicroTimestamp"), long("local-timestamp-micros")),
        (debezium("long", "MicroTime"), long("time-micros")),
        (debezium("string", "IsoTimestamp"), debezium("string", "ZonedTimestamp")),
        (debezium("long", "Timestamp"), "{'type':'long','connect.name':'com.example.Created'}".to_owned()),
    ] {
        assert!(changes(&old, &new).is_empty(), "{old} to {new}");
        assert!(changes(&new, &old).is_empty(), "{new} to {old}");
    }
    assert!(changes(&decimal(9, 2), &decimal(12, 2)).is_empty());
    assert!(changes("'long'", &millis).is_empty());
    assert!(changes("'string'", "'bytes'").is_empty());
    assert!(changes(&long("unknown"), &millis).is_empty());
}
