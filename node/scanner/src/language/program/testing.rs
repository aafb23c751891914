//! Creates programs for tests.

/// Creates a 64-bit ELF program with these sections. The address of each section is its offset in the file.
pub(crate) fn elf(sections: &[(&str, &[u8])]) -> Vec<u8> {
    let mut names = vec![0];
    let mut headers = vec![0; 64];
    let mut data = Vec::new();
    let begin = 64 + 64 * (sections.len() + 2);
    let mut header = |name: usize, at: usize, size: usize| {
        headers.extend(u32::try_from(name).expect("a short table").to_le_bytes());
        headers.extend([1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        for number in [begin + at, begin + at, size, 0, 0, 0] {
            headers.extend((number as u64).to_le_bytes());
        }
    };
    for (name, content) in sections {
        header(names.len(), data.len(), content.len());
        names.extend([name.as_bytes(), &[0]].concat());
        data.extend_from_slice(content);
        data.resize(data.len().next_multiple_of(16), 0);
    }
    header(0, data.len(), names.len());
    let count = u8::try_from(sections.len() + 2).expect("few sections");
    let mut program = [b"\x7fELF\x02\x01\x01".as_slice(), &[0; 57]].concat();
    program[40] = 64;
    program[58] = 64;
    program[60] = count;
    program[62] = count - 1;
    [program, headers, data, names].concat()
}
