import { createClient } from "@connectrpc/connect";
import { useState } from "react";
import { useLocation } from "wouter";

import { cloudEvent, IngestService, Stage } from "#sdk/index.ts";
import { transport } from "../api/client.ts";
import { href } from "../lib/url-state.ts";
import { Select, TextArea, TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";

const SEVERITIES = ["", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"].map((value) => ({
  value,
  label: value || "None",
}));

/** If storing takes longer, the event's page shows where it is waiting. */
const WAIT_MS = 5000;

/** Sends an event and opens its page. */
export default function SendDialog({ onClose }: { readonly onClose: () => void }) {
  const [, navigate] = useLocation();
  const [type, setType] = useState("com.example.test");
  const [source, setSource] = useState("/console");
  const [subject, setSubject] = useState("");
  const [severity, setSeverity] = useState("INFO");
  const [data, setData] = useState('{\n  "message": "Hello from the console"\n}');
  // A retry keeps the ID and time, so that the event is stored once.
  const [identity] = useState(() => ({
    id: `test-${crypto.getRandomValues(new Uint32Array(2)).join("")}`,
    time: new Date(),
  }));
  const dataError = jsonError(data);
  async function send() {
    const event = cloudEvent({
      ...identity,
      type: type.trim(),
      source: source.trim(),
      subject: subject.trim() || undefined,
      extensions: severity === "" ? {} : { severitytext: severity },
      ...(data.trim() !== "" && { datacontenttype: "application/json", data }),
    });
    const ingest = createClient(IngestService, transport);
    return ingest.createEvent({ event, waitFor: Stage.STORED }, { timeoutMs: WAIT_MS });
  }
  return (
    <FormDialog
      title="Send a test event"
      description="Weir stores and delivers it like any other event."
      action="Send"
      values={[type, source, subject, severity, data]}
      problem={dataError}
      run={send}
      onSuccess={({ receipt }) => {
        const { topic, partition, offset } = receipt?.position ?? {};
        const position = { topic, partition: partition?.toString(), offset: offset?.toString() };
        onClose();
        navigate(href("/event", { name: receipt?.name, ...position }));
      }}
      onClose={onClose}
    >
      <div className="field-row">
        <TextField label="Type" required mono value={type} onChange={setType} />
        <TextField label="Source" required mono value={source} onChange={setSource} />
        <TextField label="Subject" placeholder="Optional" mono value={subject} onChange={setSubject} />
        <Select label="Severity" options={SEVERITIES} value={severity} onChange={setSeverity} />
      </div>
      <TextArea label="Payload (JSON)" rows={7} mono value={data} onChange={setData} error={dataError} />
    </FormDialog>
  );
}

function jsonError(text: string): string | undefined {
  try {
    if (text.trim() !== "") JSON.parse(text);
    return undefined;
  } catch (error) {
    return `Invalid JSON: ${(error as Error).message}`;
  }
}
