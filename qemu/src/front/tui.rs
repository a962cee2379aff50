//! The prompt on a terminal: events scroll above, and a live table and the command line stay below.
//!
//! Owns the terminal while it runs, and restores it in every case. Commands run one after the other
//! on a separate thread, so the table is updated during a `wait`.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use ratatui::crossterm::event::{
    self, Event as TermEvent, KeyCode, KeyEvent, KeyEventKind, KeyModifiers,
};
use ratatui::layout::{Constraint, Layout, Position};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, Row, Table, Widget, Wrap};
use ratatui::{DefaultTerminal, Frame, TerminalOptions, Viewport};

use super::editor::{Edit, Editor};
use crate::board::{Condition, Row as NodeRow, Snapshot};
use crate::command::help::verbs;
use crate::command::{Outcome, Session};
use crate::console::Level;
use crate::error::{Context, Result, thread};
use crate::journal::{Entry, Event};
use crate::lab::Lab;
use crate::time::seconds;

/// Interval at which the table is drawn.
const DRAW_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which keys and events are read.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
const PROMPT: &str = "lab> ";

/// The output of a command, or the reason why it failed.
type Output = Result<String, String>;

struct Tui<'a> {
    session: &'a Session,
    editor: Editor,
    /// Names for the completion.
    names: Vec<String>,
    commands: Sender<String>,
    output: Receiver<Output>,
    /// Number of commands that run or wait.
    busy: usize,
    seen: usize,
    snapshot: Snapshot,
}

/// Shows the lab until it ends.
pub(super) fn run(session: &Arc<Session>) -> Result<()> {
    let lab = session.lab();
    // Title, heading, one row per node, VIPs, client, cables, prompt.
    let rows = lab.nodes().count() + lab.boot().vips.len() + 5;
    let options = TerminalOptions { viewport: Viewport::Inline(u16::try_from(rows).unwrap_or(12)) };
    let terminal = ratatui::try_init_with_options(options);
    let mut terminal = terminal.context("cannot use the terminal")?;
    let (commands, queue) = channel();
    let (report, output) = channel();
    // Nothing waits for this thread. A command that still waits ends with the process.
    let worker = Arc::clone(session);
    let reports = report.clone();
    thread("commands", move || run_commands(&worker, &queue, &reports))?;
    let starter = Arc::clone(session);
    thread("power", move || {
        if let Err(error) = starter.lab().power_on_all() {
            let _ = report.send(Err(error.to_string()));
        }
    })?;
    let mut front = Tui {
        session,
        editor: Editor::default(),
        names: completion_words(lab),
        commands,
        output,
        busy: 0,
        seen: 0,
        snapshot: Snapshot::default(),
    };
    let shown = front.event_loop(&mut terminal);
    let cleared = terminal.clear();
    ratatui::restore();
    shown.and(cleared).context("the terminal failed")
}

/// Runs the command lines from `queue` in turn and sends each result to `report`, until the user
/// quits or a channel closes.
fn run_commands(session: &Session, queue: &Receiver<String>, report: &Sender<Output>) {
    while let Ok(line) = queue.recv() {
        let output = match session.run(&line) {
            Ok(Outcome::Output(text)) => Ok(text),
            Ok(Outcome::Watch(node)) => {
                session.watch(node);
                Ok(String::new())
            }
            Ok(Outcome::Quit) => return session.end(),
            Err(error) => Err(error.to_string()),
        };
        if report.send(output).is_err() {
            return;
        }
    }
}

fn completion_words(lab: &Lab) -> Vec<String> {
    const WORDS: &str = "all on off service-kill kernel-panic pid1-stuck client vip within none";
    let cables = lab.wire().cables();
    let cables = cables.iter().map(|cable| &*cable.name);
    let names = lab.nodes().chain(cables).chain(WORDS.split(' '));
    names.map(str::to_owned).collect()
}

impl Tui<'_> {
    /// Handles keys, prints events and output, and redraws the table, until the session ends.
    fn event_loop(&mut self, terminal: &mut DefaultTerminal) -> std::io::Result<()> {
        if let Some(url) = self.session.lab().client().url() {
            let welcome = format!("kodo lab: the service will be at {url}. Type `help`.");
            print_above(terminal, &[Line::styled(welcome, Modifier::BOLD)])?;
        }
        let mut drawn: Option<Instant> = None;
        while !self.session.is_over() {
            let mut changed = false;
            if event::poll(POLL_INTERVAL)? {
                changed = true;
                if let TermEvent::Key(key) = event::read()?
                    && key.kind != KeyEventKind::Release
                {
                    self.handle_key(terminal, key)?;
                }
            }
            changed |= self.print_new_events(terminal)?;
            while let Ok(output) = self.output.try_recv() {
                changed = true;
                self.busy = self.busy.saturating_sub(1);
                let (text, style) = match output {
                    Ok(text) => (text, Style::new()),
                    Err(text) => (format!("error: {text}"), Style::new().fg(Color::Red)),
                };
                let lines = text.lines().map(|line| Line::styled(line.to_owned(), style));
                print_above(terminal, &lines.collect::<Vec<_>>())?;
            }
            if changed || drawn.is_none_or(|at| at.elapsed() > DRAW_INTERVAL) {
                drawn = Some(Instant::now());
                self.snapshot = self.session.board().snapshot(self.session.lab());
                terminal.draw(|frame| self.draw(frame))?;
            }
        }
        Ok(())
    }

    fn handle_key(&mut self, terminal: &mut DefaultTerminal, key: KeyEvent) -> std::io::Result<()> {
        let control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('c') if control && self.busy > 0 => {
                self.session.cancel();
                return Ok(());
            }
            KeyCode::Char('c') if control && self.editor.line.value().is_empty() => {
                print_above(terminal, &[Line::from("`quit` or Ctrl-D ends the lab")])?;
                return Ok(());
            }
            KeyCode::Char('d') if control && self.editor.line.value().is_empty() => {
                self.session.end();
                return Ok(());
            }
            KeyCode::Char('c') if control => self.editor.line.reset(),
            _ => {}
        }
        let names = &self.names;
        let words = |at: usize| match at {
            0 => verbs(),
            _ => names.clone(),
        };
        match self.editor.key(key, words) {
            Edit::Edited => Ok(()),
            Edit::Choices(choices) => {
                let choices = Line::styled(choices.join("  "), Color::DarkGray);
                print_above(terminal, &[choices])
            }
            Edit::Entered(line) if line.trim().is_empty() => Ok(()),
            Edit::Entered(line) => {
                let typed = Line::styled(format!("{PROMPT}{line}"), Modifier::BOLD);
                print_above(terminal, &[typed])?;
                self.busy += 1;
                // The worker's queue closes only when the lab ends.
                let _ = self.commands.send(line);
                Ok(())
            }
        }
    }

    /// Prints the events since the last call; true if there were any.
    fn print_new_events(&mut self, terminal: &mut DefaultTerminal) -> std::io::Result<bool> {
        let entries = self.session.lab().journal().from(self.seen);
        self.seen += entries.len();
        let watched = self.session.watched();
        let lines = entries.iter();
        let lines = lines.filter_map(|entry| event_line(entry, watched.as_deref()));
        let lines: Vec<Line<'static>> = lines.collect();
        print_above(terminal, &lines)?;
        Ok(!lines.is_empty())
    }

    fn draw(&self, frame: &mut Frame<'_>) {
        let snapshot = &self.snapshot;
        let table_height = u16::try_from(snapshot.rows.len() + 1).unwrap_or(3);
        let [title, table, below, prompt] = Layout::vertical([
            Constraint::Length(1),
            Constraint::Length(table_height),
            Constraint::Min(0),
            Constraint::Length(1),
        ])
        .areas(frame.area());
        let url = snapshot.url.as_deref().unwrap_or("no service");
        let cluster = &snapshot.cluster;
        let seconds = snapshot.at.as_secs();
        let rule = format!("── cluster {cluster} ── {seconds} s ── {url} ");
        let rest = usize::from(title.width).saturating_sub(rule.chars().count());
        let rule = Line::styled(rule + &"─".repeat(rest), Color::DarkGray);
        frame.render_widget(rule, title);
        let heading = Row::new(["NODE", "POWER", "ROLE", "PATHS", "HOLDS"]).style(Color::DarkGray);
        let rows = snapshot.rows.iter().map(node_row);
        let widths = [10, 8, 9, 46].map(Constraint::Length);
        let widths = widths.into_iter().chain([Constraint::Min(8)]);
        let rows = Table::new(rows, widths).header(heading);
        frame.render_widget(rows, table);
        let color = |condition| match condition {
            Condition::Good => Color::Green,
            Condition::Faulty => Color::Yellow,
            Condition::Failed => Color::Red,
        };
        let remarks = snapshot.remarks.iter();
        let lines = remarks.map(|(condition, line)| Line::styled(line.as_str(), color(*condition)));
        frame.render_widget(Paragraph::new(lines.collect::<Vec<_>>()), below);
        let busy = if self.busy > 0 { "… " } else { "" };
        let text = format!("{busy}{PROMPT}{}", self.editor.line.value());
        frame.render_widget(text.as_str(), prompt);
        let column = busy.chars().count() + PROMPT.len() + self.editor.line.visual_cursor();
        let column = u16::try_from(column).unwrap_or(u16::MAX).min(prompt.width.saturating_sub(1));
        frame.set_cursor_position(Position::new(prompt.x + column, prompt.y));
    }
}

fn node_row(row: &NodeRow) -> Row<'static> {
    let power = match row.power.as_str() {
        "on" => Color::Green,
        _ => Color::Red,
    };
    let role = match row.role.as_str() {
        "active" => Color::Green,
        "standby" => Color::Cyan,
        "observer" => Color::Yellow,
        _ => Color::Red,
    };
    let path = |(name, state): &(String, String)| {
        let tone = match state.as_str() {
            "up" => Color::Green,
            bad if bad.starts_with("one-way") => Color::Yellow,
            _ => Color::Red,
        };
        Span::styled(format!("{name} {state}  "), tone)
    };
    let paths: Vec<Span<'static>> = row.paths.iter().map(path).collect();
    Row::new([
        Line::from(row.node.clone()),
        Line::styled(row.power.clone(), power),
        Line::styled(row.role.clone(), role),
        Line::from(paths),
        Line::from(row.holds.join(" ")),
    ])
}

/// The line for an event, if the prompt shows such events.
fn event_line(entry: &Entry, watched: Option<&str>) -> Option<Line<'static>> {
    if let Some(line) = watched.and_then(|node| entry.event.console_line(node)) {
        return Some(Line::styled(line, Color::DarkGray));
    }
    if !entry.event.is_in_timeline() {
        return None;
    }
    let tone = match &entry.event {
        Event::Log { level, .. } if *level == Level::Alert => Color::Red,
        Event::Log { level, .. } if *level == Level::Warn => Color::Yellow,
        Event::ClientLost { .. } | Event::Watchdog { .. } => Color::Red,
        Event::Owners { owners, .. } if owners.len() > 1 => Color::Red,
        Event::Carrier { up: false, .. } => Color::Yellow,
        Event::ClientAnswered { .. } | Event::Owners { .. } => Color::Green,
        Event::Action { .. } => Color::Cyan,
        _ => Color::Reset,
    };
    let line = format!("{:>10}  {}", seconds(entry.at), entry.event);
    Some(Line::styled(line, tone))
}

/// Prints lines above the table. They scroll like ordinary output.
fn print_above(terminal: &mut DefaultTerminal, lines: &[Line<'static>]) -> std::io::Result<()> {
    let width = terminal.size()?.width.max(1);
    // In portions that fit on the screen.
    for some in lines.chunks(8) {
        let text = Paragraph::new(some.to_vec()).wrap(Wrap { trim: false });
        let rows = |line: &Line<'_>| line.width().max(1).div_ceil(usize::from(width));
        let height = u16::try_from(some.iter().map(rows).sum::<usize>()).unwrap_or(u16::MAX);
        terminal.insert_before(height, |buffer| text.render(buffer.area, buffer))?;
    }
    Ok(())
}
