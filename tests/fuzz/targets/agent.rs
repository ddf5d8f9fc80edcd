#![no_main]

fuzz::target!(agent);
