"""The producer in `examples/python` writes only valid JSON, because the relay reads message attributes from it."""

import json
import os
import runpy
import unittest
from unittest import mock

from bootstrap import ROOT


class PythonProducer(unittest.TestCase):
    def test_an_order_with_nan_or_infinity_is_refused_before_any_write(self):
        self.enterContext(mock.patch.dict(os.environ, ORDERS_TABLE="orders", OUTBOX_TABLE="outbox"))
        write = self.enterContext(mock.patch("boto3.client")).return_value.transact_write_items
        place_order = runpy.run_path(ROOT / "examples" / "python" / "producer.py")["place_order"]
        order = {"order_id": "o-1", "amount_cents": 450}

        for weight in ("nan", "inf", "-inf"):
            self.assertRaisesRegex(ValueError, "JSON", place_order, order | {"weight": float(weight)})
        write.assert_not_called()

        place_order(order | {"weight": 0.5})
        row = write.call_args.kwargs["TransactItems"][1]["Put"]["Item"]
        self.assertEqual(json.loads(row["body"]["S"])["data"]["weight"], 0.5)
