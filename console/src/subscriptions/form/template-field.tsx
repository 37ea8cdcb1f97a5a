import { Button } from "../../ui/button.tsx";
import { TextArea } from "../../ui/fields.tsx";
import { type FieldsProps } from "./draft.ts";

const TEXT = "${type}: ${subject}";
const CARD = { type: "AdaptiveCard", version: "1.4", body: [{ type: "TextBlock", text: TEXT, wrap: true }] };

const json = (value: object): string => JSON.stringify(value, undefined, 2);

/** A template to start from for each chat tool. */
export const STARTERS = {
  Slack: json({ text: TEXT }),
  Discord: json({ content: TEXT, allowed_mentions: { parse: [] } }),
  Teams: json({
    type: "message",
    attachments: [{ contentType: "application/vnd.microsoft.card.adaptive", content: CARD }],
  }),
};

/** The template of a webhook, with one to start from for each chat tool. Their URLs are credentials. */
export function TemplateField({ draft, change, errorAt }: FieldsProps) {
  return (
    <>
      <TextArea
        mono
        label="Template"
        rows={7}
        placeholder='{"text": "Order ${subject}", "amount": "${data.amount}"}'
        hint="JSON with placeholders for the event's fields, such as ${data.amount}. One that is alone in its string keeps its JSON type."
        value={draft.template}
        onChange={(template) => change({ template })}
        error={errorAt("webhook.template")}
      />
      <div className="row">
        <small className="muted">Start from</small>
        {Object.entries(STARTERS).map(([name, template]) => (
          <Button key={name} size="small" onClick={() => change({ template, secretUrl: true })}>
            {name}
          </Button>
        ))}
      </div>
    </>
  );
}
