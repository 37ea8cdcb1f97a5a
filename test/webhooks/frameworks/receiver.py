import os

from flask import Flask, request
from standardwebhooks import Webhook

webhook = Webhook(os.environ["WEBHOOK_SECRET"])
app = Flask(__name__)


@app.post("/hook")
def hook():
    webhook.verify(request.get_data(), dict(request.headers))
    return {"received": request.get_json()["data"]}


app.run(host="127.0.0.1", port=int(os.environ["PORT"]))
