use super::{Schema, joined, json, record, schema};
use crate::{DEPTH_MAX, Dependency, SCHEMA_BYTES_MAX};

fn field(attributes: &str) -> String {
    record("R", "", &[&format!("'name':'f',{attributes}")])
}

fn error(text: &str) -> String {
    Schema::parse(&json(text), &[]).unwrap_err().to_string()
}

#[track_caller]
fn check(print: fn(&Schema) -> String, text: &str, expected: &str) {
    assert_eq!(print(&schema(text)), json(expected));
    assert_eq!(print(&schema(expected)), json(expected), "printing is idempotent");
}

#[test]
fn canonical_text_is_what_java_prints() {
    let check = |text: &str, expected: &str| check(Schema::canonical, text, expected);
    check("\u{feff}{ 'type' : 'int', 'doc': 'dropped' } // why\r\n", "'int'");
    check("{/* ü */'z':'/*\\'//','type':'int','a':1.50}", "{'type':'int','z':'/*\\'//','a':1.5}");
    check(
        "{'type':'int','n':[1e7,-0,1e-3,0.0001,12345678901234567890123],'s':'\\u001f\\u00e4\\/\\n'}",
        "{'type':'int','n':[1.0E7,0,0.001,1.0E-4,12345678901234567890123],'s':'\\u001Fä/\\n'}",
    );
    check(
        "{'aliases':['a.Z','b.Y','Z'],'p':1,'default':'X','symbols':['X'],'doc':'','name':'a.Größe','type':'enum'}",
        "{'type':'enum','name':'Größe','namespace':'a','doc':'','symbols':['X'],'default':'X','p':1,\
         'aliases':['Z','b.Y']}",
    );
    check(
        &field("'p':0,'aliases':['a-b'],'order':'IGNORE','default':'not an int','doc':'d','type':'int'"),
        &field("'type':'int','doc':'d','default':'not an int','order':'ignore','aliases':['a-b'],'p':0"),
    );
    check(&field("'type':'double','order':'ascending','default':'2'"), &field("'type':'double','default':2.0"));
    check(&field("'type':{'type':'R','p':1}"), &field("'type':'R'"));
}

#[test]
fn names_are_printed_relative_to_their_namespace_and_keep_their_meaning() {
    let fixed = |name: &str| format!("{{'type':'fixed','name':{name},'size':1}}");
    let bare = fixed("'F','namespace':''");
    let inner = fixed("'F'");
    let types = |before: &str, after: &str| {
        let fields = [bare.as_str(), before, inner.as_str(), after, "'.F'"];
        let fields = joined(5, |index| format!("{{'name':'f{index}','type':{}}}", fields[index]));
        format!("{{'type':'record','name':'R','namespace':'n','fields':[{fields}],'aliases':['.Old']}}")
    };
    check(Schema::canonical, &types("'.F'", "'n.F'"), &types("'F'", "'F'"));
    let keyword = record("int", ",'namespace':'n'", &["'name':'f','type':'n.int'"]);
    check(Schema::canonical, &keyword, &keyword);
    assert_eq!((schema(&keyword).name(), schema("'int'").name()), (Some("n.int"), None));
}

#[test]
fn normalized_text_is_one_for_all_spellings() {
    let check = |text: &str, expected: &str| check(Schema::normalized, text, expected);
    check("{'type':'int','z':{'b':1,'a':2},'a':0}", "{'type':'int','a':0,'z':{'a':2,'b':1}}");
    check(
        "{'a':0,'scale':2,'precision':4,'logicalType':'decimal','type':'bytes'}",
        "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'a':0}",
    );
    check(
        "{'type':'error','name':'E','doc':'','fields':[],'aliases':['B','A']}",
        "{'type':'record','name':'E','fields':[],'aliases':['A','B']}",
    );
    let map = "'type':[{'type':'map','values':'float'},'null']";
    check(
        &field(&format!("{map},'default':{{'b':1,'a':0.100000001}},'aliases':['y','x']")),
        &field(&format!("{map},'default':{{'a':0.1,'b':1.0}},'aliases':['x','y']")),
    );
}

#[test]
fn types_of_dependencies_stay_names() {
    let inner = json("{'type':'enum','name':'a.E','symbols':['X']}");
    let outer = json(&record("a.Outer", "", &["'name':'e','type':'E'"]));
    let dependencies = [Dependency { name: "a.E", text: &inner }, Dependency { name: "a.Outer", text: &outer }];
    let text = json("['a.Outer','a.E']");
    let parsed = Schema::parse(&text, &dependencies).unwrap();
    assert_eq!((parsed.canonical(), parsed.normalized()), (text.clone(), text.clone()));
    let error = Schema::parse(&text, &dependencies[1..]).unwrap_err();
    assert_eq!(error.to_string(), json("a.Outer: the type 'E' is not defined at /fields/0/type"));
}

#[test]
fn an_invalid_schema_is_refused_with_the_place() {
    let cases: [(&str, &str); 18] = [
        ("\n/* open", "at line 2 column 1"),
        ("1", "a type must be a name, an object or an array"),
        ("{'type':{'type':'int'}}", "'type' must be present and a string"),
        ("{'type':'array'}", "'items' is missing"),
        ("{'type':'map','values':['int','X']}", "the type 'X' is not defined at /values/1"),
        ("['int',{'type':'int','logicalType':'date'}]", "the union has 'int' twice at /1"),
        ("[['int']]", "a union cannot be a branch of a union at /0"),
        ("{'type':'record','name':'R'}", "'fields' must be an array"),
        (&record("1R", "", &[]), "no digit first at /name"),
        (&record("R", ",'aliases':['a-b']", &[]), "no digit first at /aliases"),
        (&record("int", "", &[]), "the type 'int' is already defined at /name"),
        (&field(&format!("'type':{}", record("R", "", &[]))), "already defined at /fields/0/type/name"),
        (&record("R", "", &["'name':'f','type':'int'"; 2]), "the field 'f' twice at /fields/1"),
        (&field("'type':'int','order':'up'"), "or ignore at /fields/0/order"),
        (&field("'type':'float','default':'inf'"), "'inf' is not a number at /fields/0/default"),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "the symbol 'A' twice at /symbols/1"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}", "not a symbol of the enum at /default"),
        ("{'type':'fixed','name':'F','size':-1}", "'size' must be an integer from 0 to 2147483639"),
    ];
    for (text, expected) in cases {
        assert!(error(text).ends_with(&json(expected)), "{text}: {}", error(text));
    }
}

#[test]
fn size_depth_and_the_expansion_of_names_are_limited() {
    let nested = |depth| format!("{}'int'{}", "{'type':'array','items':".repeat(depth), "}".repeat(depth));
    assert_eq!(schema(&nested(DEPTH_MAX)).normalized(), json(&nested(DEPTH_MAX)));
    assert!(error(&nested(1000)).contains("levels deep"));
    let padded = json("'int'") + &" ".repeat(SCHEMA_BYTES_MAX - 5);
    assert!(error(&format!("{padded} ")).contains("more than 1048576 bytes"));
    let too_many = Schema::parse(&padded, &[Dependency { name: "d", text: &padded }; 8]).unwrap_err();
    assert!(too_many.message.contains("and its references"));
    let aliases = format!(",'namespace':'{}','aliases':[{}]", "n".repeat(100_000), joined(400, |n| format!("'A{n}'")));
    assert!(error(&record("R", &aliases, &[])).contains("with their namespaces"));
}
