import express from "express";
import { Webhook } from "standardwebhooks";

const webhook = new Webhook(process.env.WEBHOOK_SECRET);
const app = express();
app.use(express.json({ verify: (request, _, body) => webhook.verify(body, request.headers) }));
app.post("/hook", (request, response) => response.json({ received: request.body?.data }));
app.listen(Number(process.env.PORT), "127.0.0.1");
