//! Unpacking: what layers mean, what they must not do, and the cache.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;

use flate2::Compression;
use flate2::write::GzEncoder;
use nix::sys::signal::Signal;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tar::{EntryType, Header};

use super::{QUIET, assert_says, described, trial};
use crate::command::{Ended, Temblor, until};
use crate::runner::Trial;

/// The images here have no program, so a run ends with this once it has unpacked one.
const UNPACKED: &str = "has no /none";
const ARCHITECTURE: &str = if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" };

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("later layers replace, hide and link the files of earlier ones", &[], meaning),
        trial("archives of any age and layouts give the same image", &[], forms),
        trial("a tag chooses one of the images of a layout", &[], tags),
        trial("no layer changes anything outside its image", &[], escapes),
        trial("damaged, foreign and huge images are refused by name", &[], refusals),
        trial("the cache has no half image after SIGKILL, and serves parallel runs", &[], interrupted),
    ]
}

/// An archive of entries such as `a/`, `a/f=text`, `link->target` and `hard=>target`, with their names as they are.
fn layer(entries: &[&str]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for entry in entries {
        let (name, kind, rest) = match (entry.split_once("->"), entry.split_once("=>"), entry.split_once('=')) {
            (Some((name, target)), ..) => (name, EntryType::Symlink, target),
            (_, Some((name, target)), _) => (name, EntryType::Link, target),
            (.., Some((name, text))) => (name, EntryType::Regular, text),
            _ => (*entry, if entry.ends_with('/') { EntryType::Directory } else { EntryType::Char }, ""),
        };
        let (mut header, data) = (Header::new_gnu(), if kind.is_file() { rest } else { "" });
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        if !kind.is_file() && !rest.is_empty() {
            header.set_link_name_literal(rest).unwrap();
        }
        header.set_entry_type(kind);
        header.set_mode(0o4555);
        header.set_size(data.len() as u64);
        header.set_cksum();
        archive.append(&header, data.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", crate::pinned::hex(&Sha256::digest(bytes)))
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(bytes).unwrap();
    packed.finish().unwrap()
}

fn config(layers: &[Vec<u8>]) -> Value {
    let digests = Vec::from_iter(layers.iter().map(|layer| digest(layer)));
    json!({ "os": "linux", "architecture": ARCHITECTURE, "config": { "Cmd": ["/none"] }, "rootfs": { "diff_ids": digests } })
}

/// An archive as Docker wrote it before version 25.
fn saved(config: &Value, layers: &[Vec<u8>]) -> Vec<u8> {
    let (config, mut archive) = (config.to_string().into_bytes(), tar::Builder::new(Vec::new()));
    let (name, names) =
        (format!("{}.json", &digest(&config)[7..]), (0..layers.len()).map(|at| format!("{at}/layer.tar")));
    let manifest = json!([{ "Config": name, "Layers": Vec::from_iter(names.clone()) }]).to_string().into_bytes();
    for (name, bytes) in names.zip(layers).chain([(name, &config), ("manifest.json".to_owned(), &manifest)]) {
        let mut header = Header::new_gnu();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, name, &bytes[..]).unwrap();
    }
    archive.into_inner().unwrap()
}

/// Writes `d.tar` as the folder of a layout, whose index has these platforms. Returns the files of the layers.
fn layout(temblor: &Temblor, config: &Value, layers: &[Vec<u8>], platforms: &[&str]) -> Vec<String> {
    temblor.shell("rm -rf d.tar cache; mkdir -p d.tar/blobs/sha256").expect(0);
    let file = |bytes: &[u8]| format!("d.tar/blobs/sha256/{}", &digest(bytes)[7..]);
    let blob = |bytes: &[u8]| {
        temblor.write(&file(bytes), bytes);
        json!({ "digest": digest(bytes), "size": bytes.len() })
    };
    let of = |value: Value| blob(value.to_string().as_bytes());
    let manifest =
        of(json!({ "config": of(config.clone()), "layers": Vec::from_iter(layers.iter().map(|it| blob(it))) }));
    let entry = |architecture: &&str| {
        let digest = if *architecture == ARCHITECTURE { manifest["digest"].clone() } else { json!(digest(b"absent")) };
        json!({ "digest": digest, "platform": { "os": "linux", "architecture": architecture } })
    };
    let nested = of(json!({ "manifests": Vec::from_iter(platforms.iter().map(entry)) }));
    temblor.write("d.tar/index.json", json!({ "manifests": [nested] }).to_string());
    layers.iter().map(|layer| file(layer)).collect()
}

fn unpack(temblor: &Temblor, archive: &[u8]) -> Ended {
    temblor.shell("rm -rf d.tar cache").expect(0);
    temblor.write("d.tar", archive);
    temblor.run(QUIET).expect(2)
}

fn of_layers(layers: &[&[&str]]) -> Vec<u8> {
    let layers = Vec::from_iter(layers.iter().map(|entries| layer(entries)));
    saved(&config(&layers), &layers)
}

fn cached(temblor: &Temblor) -> Vec<PathBuf> {
    fs::read_dir(temblor.file("cache/temblor/images"))
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path())
        .collect()
}

/// The files of the only image, with their texts.
fn files(temblor: &Temblor) -> String {
    let listed = temblor.shell("cd cache/temblor/images/*/root && grep -r '' . | sort").expect(0).out;
    Vec::from_iter(listed.lines().map(|line| &line[2..])).join(" ")
}

fn meaning() {
    let temblor = described("");
    let lower =
        ["./", "./gone=1", "d/", "d/old=1", "d/sub/old=1", "kind=1", "tree/f=1", "usr/lib/", "lib->/usr/lib", "f=1"];
    let upper = [
        "d/sub/new=2",
        "d/.wh..wh..opq=",
        ".wh.gone=",
        "kind/",
        "kind/f=2",
        "tree=2",
        "lib/so=2",
        "hard=>lib/so",
        "same=2",
        ".wh.same=",
        "/absolute=2",
        "device",
    ];
    assert_says(&unpack(&temblor, &of_layers(&[&lower, &upper, &["usr/lib/so=3"]])), UNPACKED);
    assert_eq!(files(&temblor), "absolute:2 d/sub/new:2 f:1 hard:2 kind/f:2 same:2 tree:2 usr/lib/so:3");
    let root = cached(&temblor)[0].join("root");
    assert_eq!(["f", "kind"].map(|name| root.join(name).metadata().unwrap().mode() & 0o7777), [0o755; 2]);
    assert!(!root.join("device").exists());
}

fn forms() {
    let (temblor, plain) = (described(""), [layer(&["a=1"]), layer(&["b=2"])]);
    let packed = [gzip(&plain[0]), compress_to_vec(&plain[1][..], CompressionLevel::Fastest)];
    let mut places = Vec::new();
    for archive in [saved(&config(&plain), &plain), gzip(&saved(&config(&plain), &packed))] {
        assert_says(&unpack(&temblor, &archive), UNPACKED);
        places.push((cached(&temblor), files(&temblor)));
    }
    layout(&temblor, &config(&plain), &packed, &["s390x", ARCHITECTURE, "unknown"]);
    for first in ["true", "mv d.tar folder; tar -cf d.tar -C folder .; rm -r cache"] {
        assert_says(&temblor.shell(&format!("{first}; temblor {QUIET}")).expect(2), UNPACKED);
        places.push((cached(&temblor), files(&temblor)));
    }
    places.dedup();
    assert_eq!(Vec::from_iter(places.iter().map(|(_, files)| files)), ["a:1 b:2"]);
    assert!(!temblor.run(QUIET).err.contains("unpacking"));
}

fn tags() {
    let (temblor, mut entries) = (described(""), Vec::new());
    for tag in ["old", "new"] {
        let layers = [layer(&[&format!("version={tag}")])];
        layout(&temblor, &config(&layers), &layers, &[ARCHITECTURE]);
        let mut index: Value = serde_json::from_str(&temblor.read("d.tar/index.json")).unwrap();
        index["manifests"][0]["annotations"] = json!({ "org.opencontainers.image.ref.name": tag });
        entries.push(index["manifests"][0].take());
        temblor.shell("cp -rT d.tar both").expect(0);
    }
    temblor.write("both/index.json", json!({ "manifests": entries }).to_string());
    let run = |image: &str| temblor.run(&format!("{QUIET} --bin {image}")).expect(2);
    assert_says(&run("both"), "adding :TAG to the path (known: old, new)");
    assert_says(&run("both:ld"), "it has no tag ld");
    assert_says(&run("both:old"), UNPACKED);
    assert_eq!(files(&temblor), "version:old");
}

fn escapes() {
    let (temblor, outside) = (described(""), tempfile::tempdir().unwrap());
    let (folder, file) = (outside.path().display(), outside.path().join("f"));
    fs::write(&file, "kept").unwrap();
    fs::set_permissions(outside.path(), fs::Permissions::from_mode(0o750)).unwrap();
    let up = "../".repeat(20);
    let (absolute, relative) = (format!("l->{folder}"), format!("l->{up}{folder}"));
    for link in [&*absolute, &*relative] {
        for entries in [&["l/f=x", "l/new=x"][..], &["l/.wh.f="], &["l/.wh..wh..opq="], &["l/"], &["l/./"], &[".wh.l="]]
        {
            assert_says(&unpack(&temblor, &of_layers(&[&[link], entries])), UNPACKED);
        }
        assert_says(&unpack(&temblor, &of_layers(&[&[link, "h=>l/f"]])), "a link to l/f");
        assert_says(&unpack(&temblor, &of_layers(&[&[&format!("{link}/f"), "h=>l", "l=x", "h=x"]])), UNPACKED);
    }
    for (entry, words) in [
        (&*format!("{up}{folder}/f=x"), "this path points outside the image"),
        (&format!("h=>{up}{folder}/f"), "this link points outside the image"),
        (&format!("h=>{folder}/f"), "a link to"),
        (".wh...=", "does not refer to an entry"),
        (".wh.=", "does not refer to an entry"),
    ] {
        assert_says(&unpack(&temblor, &of_layers(&[&[entry]])), words);
        assert_eq!(cached(&temblor), [] as [PathBuf; 0]);
    }
    assert_eq!((fs::read_to_string(&file).unwrap(), file.metadata().unwrap().nlink()), ("kept".to_owned(), 1));
    assert_eq!(
        (fs::read_dir(&outside).unwrap().count(), outside.path().metadata().unwrap().mode() & 0o777),
        (1, 0o750)
    );
}

fn refusals() {
    let (temblor, layers) = (described(""), [layer(&["a=1", "b=2", "c=3"])]);
    let (usual, whole) = (config(&layers), saved(&config(&layers), &layers));
    let with = |key: &str, value: Value| {
        let mut changed = usual.clone();
        changed[key] = value;
        saved(&changed, &layers)
    };
    let claiming = |kind, size| {
        let mut header = Header::new_gnu();
        header.set_path("huge").unwrap();
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_cksum();
        let layers = [[header.as_bytes(), &vec![b'a'; 2 << 20][..]].concat()];
        saved(&config(&layers), &layers)
    };
    for (archive, words) in [
        (saved(&usual, &[layer(&["a=2"])]), "has the wrong digest"),
        (saved(&usual, &[gzip(&layers[0])[..40].to_vec()]), "truncated or damaged"),
        (saved(&usual, &[]), "its manifest has 0 layers"),
        (whole[..2_000].to_vec(), "the archive is truncated in 0/layer.tar"),
        (gzip(&whole)[..100].to_vec(), "truncated or damaged"),
        (b"#!/bin/sh\n".repeat(100), "not a tar archive"),
        (layer(&["a=1"]), "neither manifest.json nor index.json"),
        (layer(&["manifest.json=[{},{}]"]), "it has 2 images"),
        (with("architecture", json!("s390x")), "it is for linux/s390x"),
        (with("rootfs", json!({ "diff_ids": ["sha256:../x"] })), "is not a SHA-256 digest"),
        (with("config", json!({ "Volumes": { "/../x": {} } })), "its volume /../x"),
        (claiming(EntryType::Regular, 30_000_000_000), "huge: the image is larger than 20 GB"),
        (claiming(EntryType::GNULongName, 1 << 33), "longer than 1 MB"),
    ] {
        let ended = unpack(&temblor, &archive);
        [words, "d.tar"].iter().for_each(|words| assert_says(&ended, words));
        assert_eq!(cached(&temblor), [] as [PathBuf; 0]);
    }
    temblor.write("d.tar", &whole);
    assert_says(&temblor.shell(&format!("TEMBLOR_IMAGE_LIMIT=40kB temblor {QUIET}")).expect(2), "more than 2 files");
    layout(&temblor, &usual, &layers, &["s390x"]);
    assert_says(&temblor.run(QUIET).expect(2), "it is for linux/s390x");
    // The same content, but not the bytes that the manifest names.
    temblor.write(&layout(&temblor, &usual, &[gzip(&layers[0])], &[ARCHITECTURE])[0], &layers[0]);
    assert_says(&temblor.run(QUIET).expect(2), "has the wrong digest");
}

fn interrupted() {
    let (temblor, names) =
        (described(""), Vec::from_iter((0..10_000).map(|number| format!("{}/{number}=", number % 99))));
    temblor.write("d.tar", of_layers(&[&Vec::from_iter(names.iter().map(String::as_str))]));
    let running = temblor.start(QUIET);
    until("it unpacks", || temblor.file("cache/temblor/images/partial/image/root/0").exists());
    running.signal(Signal::SIGKILL);
    running.end();
    temblor.nothing_is_left();
    let all = [0; 3].map(|_| temblor.start(QUIET)).map(|running| running.end().expect(2));
    all.iter().for_each(|ended| assert_says(ended, UNPACKED));
    assert!(all.iter().filter(|ended| ended.err_has("unpacking /")).count() <= 1);
    assert_eq!(temblor.shell("find cache -path '*/root/*' -type f | wc -l").out.trim(), "10000");
    assert_says(&temblor.run("prune --images --older-than 1h").expect(0), "0 images deleted, 1 left");
    assert_says(&temblor.run("prune --images").expect(0), "1 image deleted, 0 left");
    assert_eq!(cached(&temblor), [] as [PathBuf; 0]);
}
