#![no_main]

fuzz::target!(archive);
