import { useState } from "react";

import { CodeBlock } from "../ui/details.tsx";
import { Segmented } from "../ui/fields.tsx";

const SNIPPETS = {
  "Node.js": `// npm install express standardwebhooks
import express from "express";
import { Webhook } from "standardwebhooks";

const webhook = new Webhook(process.env.WEBHOOK_SECRET);
const app = express();

app.post("/webhooks", express.raw({ type: "*/*", limit: "8mb" }), (request, response) => {
  try {
    const event = webhook.verify(request.body, request.headers);
    console.log("verified", event.type, event.data);
    response.sendStatus(204);
  } catch {
    response.sendStatus(401);
  }
});
app.listen(3000);`,
  Python: `# pip install flask standardwebhooks
import os
from flask import Flask, request
from standardwebhooks import Webhook, WebhookVerificationError

webhook = Webhook(os.environ["WEBHOOK_SECRET"])
app = Flask(__name__)

@app.post("/webhooks")
def receive():
    try:
        event = webhook.verify(request.get_data(), dict(request.headers))
    except WebhookVerificationError:
        return "", 401
    print("verified", event["type"], event.get("data"))
    return "", 204`,
  Go: `// go get github.com/standard-webhooks/standard-webhooks/libraries
import standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

func receive(w http.ResponseWriter, r *http.Request) {
	webhook, err := standardwebhooks.NewWebhook(os.Getenv("WEBHOOK_SECRET"))
	if err != nil {
		http.Error(w, "WEBHOOK_SECRET is not valid", http.StatusInternalServerError)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 8<<20))
	if err != nil || webhook.Verify(body, r.Header) != nil {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	log.Printf("verified %s", body)
	w.WriteHeader(http.StatusNoContent)
}`,
} as const;

type Language = keyof typeof SNIPPETS;

const LANGUAGES = (Object.keys(SNIPPETS) as Language[]).map((value) => ({ value, label: value }));

/** A receiver that verifies signatures, in a language of the reader's choice. */
export function VerifyCode() {
  const [language, setLanguage] = useState<Language>("Node.js");
  return (
    <>
      <div className="row spread wrap">
        <p>
          Set <code>WEBHOOK_SECRET</code> to the secret, and verify the raw body of each request.
        </p>
        <Segmented label="Language" options={LANGUAGES} value={language} onChange={setLanguage} />
      </div>
      <CodeBlock highlight label="Code that verifies a request" text={SNIPPETS[language]} />
    </>
  );
}
