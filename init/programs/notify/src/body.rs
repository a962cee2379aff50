//! The body of a webhook in each format. In none does an alert's text become markup or a mention.

use kodo_api::Event;
use kodo_settings::monitoring::{Webhook, WebhookFormat};
use serde_json::{Value, json};

use crate::alert::Alert;
use crate::{limits, text};

/// The JSON body that reports `alert` in the webhook's format.
pub(crate) fn build(hook: &Webhook, alert: &Alert) -> Value {
    match hook.format {
        WebhookFormat::Json => document(alert),
        WebhookFormat::Slack => slack(alert),
        WebhookFormat::Teams => teams(alert),
        WebhookFormat::Discord => {
            json!({ "content": summary_as_code(alert), "allowed_mentions": { "parse": [] } })
        }
        // `<` begins a link or a mention, and cannot be escaped.
        WebhookFormat::GoogleChat => {
            json!({ "text": summary_as_code(alert).replace('<', "\u{2039}") })
        }
        WebhookFormat::PagerDuty => pager_duty(hook, alert),
        WebhookFormat::Alertmanager => alertmanager(alert),
    }
}

/// The body in kodo's own JSON format.
fn document(alert: &Alert) -> Value {
    let listed = |event: &Event| json!({ "time": text::timestamp(event.time_ms), "kind": event.kind, "text": event.text });
    json!({
        "id": alert.id(),
        "time": text::timestamp(alert.event.time_ms),
        "cluster": alert.cluster,
        "node": alert.event.node,
        "kind": alert.event.kind,
        "severity": alert.severity.word(),
        "subject": alert.event.subject,
        "peer": alert.event.peer,
        "text": alert.summary(),
        "events": alert.events.iter().map(listed).collect::<Value>(),
    })
}

/// The body for Slack. The text is escaped, because `<` begins a link or a mention.
fn slack(alert: &Alert) -> Value {
    let text = alert.summary().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    json!({ "text": text, "mrkdwn": false })
}

/// The alert's summary as Markdown inline code, cut to the length of a chat message.
fn summary_as_code(alert: &Alert) -> String {
    format!("`{}`", text::cut(&alert.summary(), limits::CHAT).replace('`', "'"))
}

/// The body for Microsoft Teams: an Adaptive Card. It uses a `TextRun`, which unlike a `TextBlock`
/// does not interpret Markdown.
fn teams(alert: &Alert) -> Value {
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": {
                "type": "AdaptiveCard",
                "version": "1.2",
                "body": [{
                    "type": "RichTextBlock",
                    "inlines": [{ "type": "TextRun", "text": alert.summary() }],
                }],
            },
        }],
    })
}

/// The body for PagerDuty's Events API v2.
fn pager_duty(hook: &Webhook, alert: &Alert) -> Value {
    json!({
        "routing_key": hook.token.as_ref().map(kodo_settings::Secret::expose),
        "event_action": if alert.ended_ms.is_some() { "resolve" } else { "trigger" },
        "dedup_key": alert.problem_key(),
        "payload": {
            "summary": text::cut(&alert.summary(), limits::CHAT),
            "source": alert.event.node,
            "severity": alert.severity.word(),
            "group": alert.cluster,
            "class": alert.event.kind,
            "custom_details": document(alert),
        },
    })
}

/// The body for Alertmanager's `/api/v2/alerts`. An open alert has no times, so that a wrong clock
/// cannot suppress it.
fn alertmanager(alert: &Alert) -> Value {
    let events: Vec<_> = alert.events.iter().map(|event| text::line(&event.text)).collect();
    let mut one = json!({
        "labels": {
            "alertname": format!("kodo-{}", alert.kind()),
            "severity": alert.severity.word(),
            "cluster": alert.cluster,
            "node": alert.event.node,
            "subject": alert.event.subject,
            "peer": alert.event.peer,
        },
        "annotations": { "summary": alert.summary(), "description": events.join("\n") },
    });
    if let Some(time_ms) = alert.ended_ms {
        one["endsAt"] = text::timestamp(time_ms).into();
    }
    json!([one])
}
