#![no_main]

fuzz::target!(recovery);
