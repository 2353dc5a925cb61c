use super::*;

#[test]
fn a_reference_is_a_magic_byte_and_an_id_or_guid() {
    let guid = std::array::from_fn(|index| index as u8);
    let cases = [
        (SchemaRef::Id(258), vec![0, 0, 0, 1, 2], "258"),
        (SchemaRef::Guid(guid), [&[1], &guid[..]].concat(), "00010203-0405-0607-0809-0a0b0c0d0e0f"),
    ];
    for (reference, prefix, text) in cases {
        let mut framed = Vec::new();
        reference.write(&mut framed);
        assert_eq!((&framed, reference.to_string().as_str()), (&prefix, text));
        framed.push(7);
        assert_eq!(SchemaRef::split(&framed), Ok((reference, &[7][..])));
        assert!((0..prefix.len()).all(|end| SchemaRef::split(&prefix[..end]).is_err()));
    }
    assert!(SchemaRef::split(b"{\"id\":1}").unwrap_err().message.contains("magic byte 123"));
}

#[test]
fn message_indexes_are_zigzag_numbers_after_their_count() {
    let cases: [(&[usize], &[u8]); 3] = [(&[0], &[0]), (&[1], &[2, 2]), (&[0, 64], &[4, 0, 0x80, 1])];
    for (indexes, bytes) in cases {
        let mut written = Vec::new();
        write_message_indexes(indexes, &mut written);
        assert_eq!(written, bytes);
        written.push(7);
        assert_eq!(split_message_indexes(&written), Ok((indexes.to_vec(), &[7][..])));
    }
    assert_eq!(split_message_indexes(&[2, 0]), Ok((vec![0], &[][..])));
    for bad in [&[][..], &[1], &[2], &[2, 1], &[[202, 1].as_slice(), &[0; 101]].concat()] {
        assert!(split_message_indexes(bad).is_err(), "{bad:?}");
    }
}
