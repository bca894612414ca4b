apiVersion: v2
name: shop
description: The application that test_undo.py deletes by accident.
version: 1.0.0
