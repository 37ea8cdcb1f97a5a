import { createClient } from "@connectrpc/connect";
import { useMutation } from "@tanstack/react-query";
import { useState } from "react";
import { useLocation } from "wouter";

import { type CloudEvent, cloudEvent, IngestService, Stage } from "#sdk/index.ts";
import { transport } from "../api/client.ts";
import { href } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { Select, TextArea, TextField } from "../ui/fields.tsx";
import { FormError } from "../ui/form-error.tsx";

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
  const { mutate, isPending, error } = useMutation({
    mutationFn: (event: CloudEvent) =>
      createClient(IngestService, transport).createEvent(
        { event, waitFor: Stage.STORED },
        { timeoutMs: WAIT_MS },
      ),
    onSuccess({ receipt }) {
      const { topic, partition, offset } = receipt?.position ?? {};
      onClose();
      navigate(
        href("/event", {
          name: receipt?.name,
          topic,
          partition: partition?.toString(),
          offset: offset?.toString(),
        }),
      );
    },
  });
  const dataError = jsonError(data);
  const send = (): void => {
    const event = cloudEvent({
      ...identity,
      type: type.trim(),
      source: source.trim(),
      subject: subject.trim() || undefined,
      extensions: severity === "" ? {} : { severitytext: severity },
      ...(data.trim() !== "" && { datacontenttype: "application/json", data }),
    });
    mutate(event);
  };
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" busy={isPending} disabledReason={dataError}>
        Send
      </Button>
    </>
  );
  return (
    <Dialog
      title="Send a test event"
      description="Weir stores and delivers it like any other event."
      onClose={onClose}
      onSubmit={send}
      footer={footer}
    >
      <div className="field-row">
        <TextField label="Type" required mono value={type} onChange={setType} />
        <TextField label="Source" required mono value={source} onChange={setSource} />
        <TextField label="Subject" placeholder="Optional" mono value={subject} onChange={setSubject} />
        <Select label="Severity" options={SEVERITIES} value={severity} onChange={setSeverity} />
      </div>
      <TextArea label="Payload (JSON)" rows={7} mono value={data} onChange={setData} error={dataError} />
      <FormError error={error} values={[type, source, subject, severity, data]} />
    </Dialog>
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
