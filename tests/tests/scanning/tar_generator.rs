//! Generates tar archives from a seed. Most are valid, but use rare forms: all formats of headers, numbers and sparse
//! files, extension headers in any order, and entries in the content of others.

/// Returns the archive of a seed.
pub(crate) fn generate(seed: u64) -> Vec<u8> {
    let mut generator = Generator { random: Random(seed), archive: Vec::new(), next_size: None };
    for _ in 0..=generator.random.below(6) {
        generator.add_entry();
    }
    let Generator { mut random, mut archive, .. } = generator;
    let zeros = [1024, 1024, 1024, 512, 0][random.below(5)];
    archive.resize(archive.len() + zeros, 0);
    if random.is_one_in(8) {
        archive.extend(Generator::header(&mut random, b"after-the-end", b'0', 0));
    }
    let place = random.below(archive.len().max(1));
    match random.below(30) {
        0 => archive.truncate(place),
        1 if !archive.is_empty() => archive[place] ^= 1_u8 << random.below(8),
        _ => {}
    }
    archive
}

/// splitmix64
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let number = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((number ^ (number >> 31)) % end as u64).expect("a number below `end`")
    }

    fn is_one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }
}

const NAMES: [&[u8]; 10] = [
    b"a",
    b"b/c",
    b"folder/",
    b"../up",
    b"/root",
    b"./x/../y",
    b"",
    b"caf\xc3\xa9",
    b"\xff\xfe",
    b"zero\0rest",
];

struct Generator {
    random: Random,
    archive: Vec<u8>,
    /// Size in the PAX records before the next entry.
    next_size: Option<usize>,
}

impl Generator {
    fn add_entry(&mut self) {
        match self.random.below(16) {
            0 | 1 => {
                let kind = self.random.pick(b"LLLK");
                let name = self.random.pick(&NAMES);
                let count = self.random.pick(&[1, 1, 1, 40]);
                self.add(b"././@LongLink", kind, &name.repeat(count));
            }
            2..=4 => self.add_records(b'x'),
            5 => self.add_records(b'g'),
            6 => self.add_old_sparse_file(),
            7 | 8 => self.add_sparse_file(),
            _ => self.add_plain_entry(),
        }
    }

    fn add_plain_entry(&mut self) {
        let name = self.random.pick(&NAMES);
        let kind = self.random.pick(b"000000\x00\x00\x00\x001234567DVXZ");
        let size = self.random.pick(&[0, 1, 511, 512, 513, 1024, 1500]);
        // The content can be an entry itself, which shows if the size is read differently.
        let mut content = Self::header(&mut self.random, b"inner", b'0', 0).to_vec();
        content.resize(self.next_size.unwrap_or(size), b'c');
        let size = if self.next_size.take().is_some() { size } else { content.len() };
        let header = Self::header(&mut self.random, name, kind, size);
        // Entries of some kinds have no content, whatever their size.
        let is_empty = matches!(kind, b'1'..=b'6') || kind == 0 && name.ends_with(b"/");
        let content = if is_empty && !self.random.is_one_in(8) { Vec::new() } else { content };
        self.append(&header, &content);
    }

    fn add_records(&mut self, kind: u8) {
        self.next_size = None;
        let mut text = Vec::new();
        for _ in 0..=self.random.below(3) {
            let name = self.random.pick(&NAMES);
            let (key, value): (&str, &[u8]) = match self.random.below(16) {
                0..=3 => ("path", if name.contains(&0) { &b"n"[..] } else { name }),
                4 => ("path", b""),
                5 => ("linkpath", b"target"),
                6 => ("size", b""),
                7 | 8 => {
                    self.next_size = (kind == b'x').then_some(700);
                    ("size", b"700")
                }
                9 => ("mtime", self.random.pick(&[&b"1.5"[..], b"-3", b"1.", b"12.000000000001", b"1.x"])),
                10 => ("uid", self.random.pick(&[&b"5"[..], b"5", b"+5", b"-1", b"", b"x"])),
                11 => ("GNU.sparse.name", b"without-version"),
                12 => ("GNU.sparse.major", b"2"),
                13 => ("comment", b"a=b\0"),
                14 => ("SCHILY.xattr.user.a", b"\xff"),
                _ => ("uname", self.random.pick(&[&b"user"[..], b"user", b"us\0er"])),
            };
            add_record(&mut text, key, value);
        }
        if self.random.is_one_in(40) {
            text.truncate(text.len() - 1);
        }
        self.add(b"PaxHeaders/x", kind, &text);
    }

    /// Returns offset and length of the stored parts of a sparse file, and the file's size.
    fn sparse_map(&mut self) -> (Vec<[usize; 2]>, usize) {
        let (mut map, mut end) = (Vec::new(), 0);
        let count = self.random.pick(&[0, 1, 2, 4, 5, 30]);
        for _ in 0..count {
            let offset = end + self.random.below(50);
            let length = self.random.below(50);
            map.push([offset, length]);
            end = offset + length;
        }
        if self.random.is_one_in(20) {
            map.reverse();
        }
        (map, end + self.random.below(50))
    }

    /// Returns the stored content of a file with this map. Sometimes it does not match the map.
    fn sparse_content(&mut self, map: &[[usize; 2]]) -> Vec<u8> {
        let length: usize = map.iter().map(|[_, length]| length).sum();
        vec![b's'; if self.random.is_one_in(20) { length + 1 } else { length }]
    }

    /// Adds a sparse file in GNU's own format: the map is in the header and in the blocks after it.
    fn add_old_sparse_file(&mut self) {
        let (map, size) = self.sparse_map();
        let content = self.sparse_content(&map);
        let mut header = Self::header(&mut self.random, b"old-sparse", b'S', content.len());
        if !self.random.is_one_in(10) {
            header[257..265].copy_from_slice(b"ustar  \0");
            header[508..512].fill(0);
        }
        header[345..495].fill(0);
        write_number(&mut header[483..495], size);
        let (first, others) = map.split_at(map.len().min(4));
        write_table(&mut header[386..483], first, !others.is_empty());
        write_checksum(&mut header);
        self.archive.extend(header);
        let count = others.len().div_ceil(21);
        for (place, part) in others.chunks(21).enumerate() {
            let mut block = [0; 512];
            write_table(&mut block, part, place + 1 < count);
            self.archive.extend(block);
        }
        self.append(&[], &content);
        self.next_size = None;
    }

    /// Adds a sparse file in one of the three formats with PAX records.
    fn add_sparse_file(&mut self) {
        let (map, size) = self.sparse_map();
        let stored = self.sparse_content(&map);
        let (mut text, mut content) = (Vec::new(), Vec::new());
        let version = self.random.below(3);
        let numbers: Vec<String> = map.iter().flatten().map(ToString::to_string).collect();
        if version == 2 {
            add_record(&mut text, "GNU.sparse.major", b"1");
            add_record(&mut text, "GNU.sparse.minor", b"0");
            content = format!("{}\n", map.len()).into_bytes();
            numbers.iter().for_each(|number| content.extend(format!("{number}\n").bytes()));
            content.resize(content.len().next_multiple_of(512), 0);
        } else {
            add_record(&mut text, "GNU.sparse.numblocks", map.len().to_string().as_bytes());
        }
        if version == 1 {
            add_record(&mut text, "GNU.sparse.map", numbers.join(",").as_bytes());
        }
        if version == 0 {
            for (place, number) in numbers.iter().enumerate() {
                let key = if place % 2 == 0 { "GNU.sparse.offset" } else { "GNU.sparse.numbytes" };
                add_record(&mut text, key, number.as_bytes());
            }
        }
        if self.random.is_one_in(2) {
            add_record(&mut text, "GNU.sparse.name", b"sparse");
        }
        let key = self.random.pick(&["GNU.sparse.size", "GNU.sparse.realsize"]);
        add_record(&mut text, key, size.to_string().as_bytes());
        content.extend(stored);
        self.add(b"PaxHeaders/sparse", b'x', &text);
        let kind = if self.random.is_one_in(20) { b'2' } else { b'0' };
        self.add(b"GNUSparseFile.0/sparse", kind, &content);
        self.next_size = None;
    }

    fn add(&mut self, name: &[u8], kind: u8, content: &[u8]) {
        let header = Self::header(&mut self.random, name, kind, content.len());
        self.append(&header, content);
    }

    fn append(&mut self, header: &[u8], content: &[u8]) {
        self.archive.extend_from_slice(header);
        self.archive.extend_from_slice(content);
        self.archive.resize(self.archive.len().next_multiple_of(512), 0);
    }

    /// Creates a header in a random format.
    fn header(random: &mut Random, name: &[u8], kind: u8, size: usize) -> [u8; 512] {
        let mut header = [0; 512];
        header[..name.len()].copy_from_slice(name);
        header[100..107].copy_from_slice(random.pick(&[
            b"0000644",
            b"0000755",
            b"   644 ",
            b"\0\0\0\x00755",
        ]));
        header[156] = kind;
        header[157..163].copy_from_slice(b"linked");
        let field = &mut header[124..136];
        match random.below(12) {
            0 => field[2..].copy_from_slice(format!("{size:010o}").as_bytes()),
            1 => field.copy_from_slice(format!("{size:>11o} ").as_bytes()),
            2 => {
                field[0] = 0x80;
                field[4..].copy_from_slice(&(size as u64).to_be_bytes());
            }
            3 if random.is_one_in(10) => {
                field.copy_from_slice(random.pick(&[
                    b"000000000009",
                    b"+00000000001",
                    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
                ]));
            }
            _ => write_number(field, size),
        }
        let magic: &[u8; 8] =
            random.pick(&[b"ustar\x0000", b"ustar\x0000", b"ustar  \0", b"ustar\0  ", b"\0\0\0\0\0\0\0\0"]);
        header[257..265].copy_from_slice(magic);
        if random.is_one_in(3) {
            let prefix: &[u8] =
                random.pick(&[&b"prefix"[..], b"14700000000\0", b"pr\xc3\xa9fix", &[b'p'; 150]]);
            header[345..345 + prefix.len()].copy_from_slice(prefix);
        }
        if random.is_one_in(10) {
            header[476..508].fill(0);
            header[508..512].copy_from_slice(b"tar\0");
        }
        if random.is_one_in(60) {
            header[random.pick(&[108_usize, 116, 136, 329, 337])] = b'x';
        }
        write_checksum(&mut header);
        header
    }
}

/// Adds a PAX record. Its length counts its own digits.
fn add_record(text: &mut Vec<u8>, key: &str, value: &[u8]) {
    let length = key.len() + value.len() + 3;
    let with_digits = length + length.to_string().len();
    let length = length + with_digits.to_string().len();
    text.extend(format!("{length} {key}=").bytes());
    text.extend_from_slice(value);
    text.push(b'\n');
}

/// Writes eleven octal digits.
fn write_number(field: &mut [u8], number: usize) {
    field[..11].copy_from_slice(format!("{number:011o}").as_bytes());
}

/// Writes offset and length of parts of a sparse file, and whether another table follows.
fn write_table(table: &mut [u8], parts: &[[usize; 2]], is_continued: bool) {
    for (field, number) in table.as_chunks_mut::<12>().0.iter_mut().zip(parts.iter().flatten()) {
        write_number(field, *number);
    }
    table[table.len() / 24 * 24] = u8::from(is_continued);
}

fn write_checksum(header: &mut [u8; 512]) {
    header[148..156].fill(b' ');
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
}
