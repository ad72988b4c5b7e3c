"""Adds up the distances of each airport's flights. The arguments are the endpoints and the file."""

import csv
import sys

from keelstate import INT64, STRING, Client

with Client(sys.argv[1].split(",")) as client, open(sys.argv[2], newline="") as file:
    miles = client.keyspace("python", STRING).reducing("miles", "sum", INT64)
    flights: dict[str, list[int]] = {}
    for row in csv.DictReader(file):
        flights.setdefault(row["origin"], []).append(int(row["distance"]))
    for origin, distances in sorted(flights.items()):
        miles.add(origin, *distances)
        print(f"{origin},{miles.get(origin)}")
