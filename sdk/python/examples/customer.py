"""A customer who asks a question, answers the agent and rates the conversation.

Usage: python customer.py URL...
"""

import sys

from antiphon import AntiphonError, Client

with Client(sys.argv[1:]) as client:
    try:
        chat = client.as_visitor("web-us").open_chat(
            display_name="Bob", language="en", topics=["flights"], text="Can I change my flight?"
        )
    except AntiphonError as error:
        # A closed or full queue has a text for the customer.
        sys.exit(error.customer_text or str(error))

    for message in chat.messages():
        print(f"{message.author.display_name}: {message.text}")
        if message.author.kind == "KIND_AGENT" and "booking number" in message.text:
            chat.send("It is AB1234.")
    chat.rate(5)
