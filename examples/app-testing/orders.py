"""Prints 200 orders of ten customers."""

import json

for number in range(200):
    print(json.dumps({"id": f"order-{number}", "customer": f"customer-{number % 10}", "quantity": 1 + number % 7}))
