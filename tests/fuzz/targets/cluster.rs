#![no_main]

fuzz::target!(cluster);
