//! `ordain-agent statement`

use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;

use cli::{Failure, output};
use input::escape;
use jiff::Timestamp;
use jiff::civil::{self, Date};
use jiff::tz::TimeZone;
use serde_json::{Value, json};

use super::{AgentArgs, arguments, orders};
use crate::api::v1::{Booking, OpenOrder, ReadStatementRequest};
use crate::api::{BOOKINGS_FROM, BOOKINGS_MISSING};

const EPOCH: Date = civil::date(1970, 1, 1);
const DAY_SECONDS: i64 = 24 * 60 * 60;
const HEAD: &str = "date,block,asset,taken,given,balance,reason,other,note\n";
/// Without a byte-order mark, Excel reads the file in a legacy code page.
const BYTE_ORDER_MARK: &str = "\u{feff}";
/// Spreadsheets evaluate a cell as a formula if it starts with one of these characters, including the full-width forms.
const FORMULA_SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// Characters after which a new cell may start. In many locales, spreadsheets split lines at semicolons instead of
/// commas.
const CELL_ENDS: [char; 6] = [',', ';', '"', '\t', '\r', '\n'];

/// Print an account statement as CSV or JSON.
///
/// With --json, prints one object per booking.
///
/// Days begin at midnight UTC. Dates are supplied by the senders, unless the agent has seen the block on another day. Lines are in
/// channel order. Payments within
/// payment channels are not listed, only deposits and payouts (reason `settlement`). Pending orders are listed last,
/// without date and block (reason `open transfer`).
///
/// Notes come from other members. A note that a spreadsheet would evaluate as a formula is prefixed with an apostrophe:
/// '=1+1.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent statement  # this month
  ordain-agent statement --from 2026-01-01 --to 2026-01-31 > january.csv
  ordain-agent statement --from 2026-01-01 --to 2026-01-31 --account ACCOUNT
  ordain-agent statement --from 2026-01-01 --to 2026-01-31 --excel > january.csv

Columns: date, block, asset, taken, given, balance afterwards, reason, other account, note")]
pub(crate) struct Args {
    /// First day of the statement [default: the start of the month that contains the last day].
    #[arg(long, value_name = "DATE", value_parser = arguments::date)]
    from: Option<Date>,
    /// Last day of the statement [default: today].
    #[arg(long, value_name = "DATE", value_parser = arguments::date)]
    to: Option<Date>,
    /// Account to report on [default: the agent's own account].
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// Start with a byte-order mark, so that Excel displays characters such as é and € correctly.
    #[arg(long)]
    excel: bool,
    /// Output file [default: standard output].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let today = Timestamp::now().to_zoned_datetime(TimeZone::UTC).date();
        let to = self.to.unwrap_or(today);
        let (from, until) = range(self.from.unwrap_or(to.first_of_month()), to)?;
        let request = ReadStatementRequest {
            channel: agent.channel(),
            account: self.account.unwrap_or_default(),
            from,
            until,
        };
        let mut api = agent.connect().await?;
        let includes_now = (from..until).contains(&Timestamp::now().as_second());
        // Read before the bookings, so that an order that is executed in between is listed twice instead of never.
        let open = if request.account.is_empty() && includes_now {
            orders::open(&mut api, &agent.channel()).await?
        } else {
            Vec::new()
        };
        let response = api.read_statement(request).await?;
        let completeness = check_complete(response.metadata());
        let mut messages = response.into_inner();
        let mut report = Report::start(self.excel, self.output)?;
        while let Some(message) = messages.message().await? {
            report.add(&message.bookings, line, to_json)?;
        }
        report.add(
            &open,
            open_line,
            |order| json!({"open_order": orders::to_json(order)}),
        )?;
        completeness
    }
}

fn check_complete(headers: &tonic::metadata::MetadataMap) -> Result<(), Failure> {
    if !headers.contains_key(BOOKINGS_MISSING) {
        return Ok(());
    }
    let block = headers.get(BOOKINGS_FROM).and_then(|block| block.to_str().ok());
    Err(Failure::new(format!(
        "the statement may be incomplete: bookings before block {} are missing, because the agent started from a \
         snapshot or Channel.KeepBookings has pruned them",
        block.unwrap_or_default()
    ))
    .hint("choose a later --from, or use an agent that has all bookings"))
}

/// Writes CSV, or with `--json` one object per line, to a file or to standard output.
struct Report(Option<(PathBuf, File)>);

impl Report {
    fn start(is_for_excel: bool, path: Option<PathBuf>) -> Result<Self, Failure> {
        let create = |path: PathBuf| match File::create(&path) {
            Ok(file) => Ok((path, file)),
            Err(error) => Err(Failure::file(&path, &error)),
        };
        let mut report = Self(path.map(create).transpose()?);
        if !output::is_json() {
            report.write(if is_for_excel { BYTE_ORDER_MARK } else { "" })?;
            report.write(HEAD)?;
        }
        Ok(report)
    }

    fn add<T>(&mut self, rows: &[T], csv: fn(&T) -> String, json: fn(&T) -> Value) -> Result<(), Failure> {
        let is_on_terminal = self.0.is_none() && io::stdout().is_terminal();
        let line = |row| {
            if output::is_json() {
                escape::json(&json(row).to_string()) + "\n"
            } else if is_on_terminal {
                // A line break in a quoted field would look like the start of another row.
                escape::line(csv(row).trim_end_matches('\n')) + "\n"
            } else {
                escape::lines(&csv(row))
            }
        };
        self.write(&rows.iter().map(line).collect::<String>())
    }

    fn write(&mut self, text: &str) -> Result<(), Failure> {
        match &mut self.0 {
            Some((path, file)) => file
                .write_all(text.as_bytes())
                .map_err(|error| Failure::file(path, &error)),
            None => output::text(text),
        }
    }
}

fn to_json(booking: &Booking) -> Value {
    json!({
        "sent_at": booking.sent_at,
        "block": booking.block,
        "asset": booking.asset,
        "taken": booking.taken,
        "given": booking.given,
        "balance": booking.balance,
        "reason": booking.reason,
        "other": booking.other,
        "note": booking.note,
    })
}

/// Returns the Unix timestamps for the start of the first day and the end of the last day.
fn range(from: Date, to: Date) -> Result<(i64, i64), Failure> {
    if from > to {
        return Err(Failure::usage(format!("--from {from} is later than --to {to}")));
    }
    // A `Timestamp` cannot represent the first and last days of a `Date`.
    let begin = |date: Date| date.duration_since(EPOCH).as_secs();
    Ok((begin(from), begin(to) + DAY_SECONDS))
}

fn line(booking: &Booking) -> String {
    let date = match Timestamp::from_second(booking.sent_at) {
        Ok(date) if booking.sent_at != 0 => date.to_string(),
        // Bookings at the end of a block have no sender.
        _ => String::new(),
    };
    let Booking {
        block,
        taken,
        given,
        balance,
        ..
    } = booking;
    let [asset, reason, other, note] =
        [&booking.asset, &booking.reason, &booking.other, &booking.note].map(|text| field(text));
    let mut line = String::new();
    // Writing to a `String` cannot fail.
    let _ = writeln!(
        line,
        "{date},{block},{asset},{taken},{given},{balance},{reason},{other},{note}"
    );
    line
}

/// Formats a pending order, which has no date, block or balance yet.
fn open_line(order: &OpenOrder) -> String {
    let (taken, given) = match order.kind.as_str() {
        "issue" => (0, order.amount),
        _ => (order.amount, 0),
    };
    let reason = format!("open {}", order.kind);
    let [asset, reason, other, note] =
        [&order.asset, &reason, &order.to, &order.note].map(|text| field(text));
    format!(",,{asset},{taken},{given},,{reason},{other},{note}\n")
}

/// Returns a CSV field that every spreadsheet treats as text, quoted if necessary.
fn field(text: &str) -> String {
    let text = without_formulas(text);
    if text.contains([',', '"', '\n', '\r']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text
    }
}

/// Inserts an apostrophe before any text that would be evaluated as a formula.
fn without_formulas(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    let mut begins_cell = true;
    for letter in text.chars() {
        if begins_cell && FORMULA_SIGNS.contains(&letter) {
            safe.push('\'');
        }
        begins_cell = CELL_ENDS.contains(&letter) || (begins_cell && letter.is_whitespace());
        safe.push(letter);
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    fn date(text: &str) -> Date {
        text.parse().unwrap()
    }

    #[test]
    fn statement_range_includes_the_last_day() {
        let day = 24 * 60 * 60;
        let (from, until) = range(date("1970-01-02"), date("1970-01-02")).unwrap();
        assert_eq!((from, until), (day, 2 * day));
        let (from, until) = range(date("2024-02-28"), date("2024-03-01")).unwrap();
        assert_eq!(until - from, 3 * day, "the 29th is between them");
        range(date("2026-02-01"), date("2026-01-31")).unwrap_err();
    }

    #[test]
    fn statement_range_accepts_the_first_and_last_dates() {
        let last = date("9999-12-31");
        assert_eq!(range(last, last).unwrap(), (253_402_214_400, 253_402_300_800));
        assert_eq!(range(Date::MIN, last).unwrap().0, -377_705_116_800);
    }

    #[test]
    fn booking_is_one_record_regardless_of_its_note() {
        let booking = Booking {
            block: 7,
            sent_at: 86_400,
            asset: "eur".to_owned(),
            taken: 500,
            balance: 100,
            reason: "transfer".to_owned(),
            other: "00ff".to_owned(),
            note: "paper, \"A4\"".to_owned(),
            ..Booking::default()
        };
        let expected = "1970-01-02T00:00:00Z,7,eur,500,0,100,transfer,00ff,\"paper, \"\"A4\"\"\"\n";
        assert_eq!(line(&booking), expected);
        assert_eq!(
            HEAD.matches(',').count(),
            line(&Booking::default()).matches(',').count()
        );
        assert!(line(&Booking::default()).starts_with(",0,"));
        let open = OpenOrder {
            kind: "transfer".to_owned(),
            asset: "eur".to_owned(),
            amount: 111,
            to: "00ff".to_owned(),
            note: "order 17".to_owned(),
            ..OpenOrder::default()
        };
        assert_eq!(open_line(&open), ",,eur,111,0,,open transfer,00ff,order 17\n");
        assert_eq!(field("a\nb"), "\"a\nb\"");
    }

    #[test]
    fn notes_are_escaped_against_spreadsheet_formulas() {
        for (note, cell) in [
            ("=1+1", "'=1+1"),
            ("+49 170 1234567", "'+49 170 1234567"),
            ("-5", "'-5"),
            ("@home", "'@home"),
            (" =1+1", " '=1+1"),
            ("＝1", "'＝1"),
            ("paper;=1+1", "paper;'=1+1"),
            ("paper,\"=1+1", "\"paper,\"\"'=1+1\""),
            ("paper\t=1+1", "paper\t'=1+1"),
            ("order 17 - paper = 5 @ 2", "order 17 - paper = 5 @ 2"),
            ("", ""),
        ] {
            assert_eq!(field(note), cell);
        }
    }
}
