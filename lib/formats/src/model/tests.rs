use super::*;

fn decimal(text: &str) -> Decimal {
    text.parse().unwrap()
}

#[test]
fn a_struct_can_contain_itself() {
    let mut builder = SchemaBuilder::default();
    let list = builder.declare("List");
    builder.define(list, vec![Field::new("head", Kind::Int32), Field::new("tail", Type::optional(Kind::Struct(list)))]);
    let schema = builder.finish(Kind::Struct(list));
    assert_eq!((schema[list].position("tail"), schema[list].position("Tail")), (Some(1), None));
    assert_eq!(schema[list].fields()[1].ty.kind, schema.root().kind);
}

#[test]
fn an_error_names_its_path_from_the_outside_in() {
    let error = CodecError::mismatch("int32", &Value::Null);
    assert_eq!(error.to_string(), "expected int32, found null");
    let error = error.in_field("price").in_element(2).in_field("lines");
    assert_eq!(error.to_string(), "expected int32, found null at $.lines[2].price");
}

#[test]
fn decimals_keep_their_digits_in_text_and_in_bytes() {
    let cases: [(&str, &str, &[u8]); 7] = [
        ("0", "0", &[0]),
        ("1.28", "1.28", &[0, 128]),
        ("-1.28", "-1.28", &[128]),
        ("-.050", "-0.050", &[206]),
        ("+12e2", "1200", &[12]),
        ("0e2", "0", &[0]),
        ("1.5E-3", "0.0015", &[15]),
    ];
    for (text, printed, bytes) in cases {
        let number = decimal(text);
        assert_eq!((number.to_string().as_str(), number.to_be_bytes().as_slice()), (printed, bytes));
        assert_eq!(Decimal::from_be_bytes(bytes, number.scale()), Ok(number));
    }
}

#[test]
fn a_decimal_has_one_form_on_both_sides_of_every_power_of_two() {
    for bits in 0..140 {
        for (sign, step) in [(1, -1), (1, 0), (-1, 0), (-1, -1)] {
            let unscaled: num_bigint::BigInt = (num_bigint::BigInt::from(sign) << bits) + step;
            let number = Decimal::from_be_bytes(&unscaled.to_signed_bytes_be(), 3).unwrap();

            assert_eq!(number.to_be_bytes(), unscaled.to_signed_bytes_be());
            assert_eq!(number, decimal(&format!("{unscaled}e-3")));
            assert_eq!(number, decimal(&number.to_string()));
            assert_eq!(number, number.fit(None, 30).unwrap().fit(None, 3).unwrap());
        }
    }
}

#[test]
fn malformed_and_huge_decimals_are_refused() {
    for text in ["", "-", ".", "1_0", "--1", "1.-2", "1e", "1.2.3", "NaN", "1e1001", "1e-2147483648", &"9".repeat(1001)]
    {
        assert!(text.parse::<Decimal>().is_err(), "{text}");
    }
    assert_eq!(decimal(&"9".repeat(1000)).precision(), 1000);
    assert!(Decimal::from_be_bytes(&[1; 100_000], 0).is_err());
}

#[test]
fn a_decimal_is_never_rounded_to_fit() {
    assert_eq!(decimal("1.5").fit(Some(3), 2), Ok(decimal("1.50")));
    assert_eq!(decimal("-1.500").fit(None, 1), Ok(decimal("-1.5")));
    assert_eq!(decimal("1.55").fit(None, 1).unwrap_err().message, "1.55 has more than 1 digits after the point");
    assert_eq!(decimal("10.5").fit(Some(3), 2).unwrap_err().message, "10.50 has more than 3 digits");
}
