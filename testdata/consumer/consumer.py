#!/usr/bin/env python3
"""Stores events from a broker until it is stopped. Requires paho-mqtt 1.6 or 2: apt-get install python3-paho-mqtt
The batches of a node with --batch also require zstandard 0.20 or later: apt-get install python3-zstandard

    consumer.py DB CLIENT_ID HOST:PORT [FILTER ...]      subscribes to the given topic filters, by default to all events
"""
import sys
import paho.mqtt.client as mqtt
from fold import connect, fold


def connected(client, userdata, flags, code, *_):
    print("broker:", mqtt.connack_string(code), file=sys.stderr)
    client.subscribe([(f, 1) for f in filters or ["postrider/v1/+/events/#"]])


def subscribed(client, userdata, mid, codes, *_):
    if any(getattr(code, "value", code) > 2 for code in codes):
        sys.exit("the broker refused a subscription")
    print("subscribed", file=sys.stderr)


path, client_id, address, *filters = sys.argv[1:] if len(sys.argv) > 3 else sys.exit(__doc__)
db, (host, _, port) = connect(path), address.rpartition(":")
api = [mqtt.CallbackAPIVersion.VERSION2] if hasattr(mqtt, "CallbackAPIVersion") else []  # required by paho 2
client = mqtt.Client(*api, client_id=client_id, clean_session=False)  # the broker queues events while we are offline
client.on_connect, client.on_subscribe = connected, subscribed
# paho sends the PUBACK after on_message returns. If on_message raises, no PUBACK is sent and loop_forever raises too.
client.on_message = lambda client, userdata, message: fold(db, message.topic, message.payload)
client.connect_async(host, int(port))
client.loop_forever(retry_first_connection=True)
