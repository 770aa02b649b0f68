"""Breaks the connections of the manual's settings, before and after any command. See flaky_test.go."""
import os
import random
import time

from redis.exceptions import ConnectionError

BROKEN = 0.06  # of the requests, and of the replies
SPARED = (b"AUTH", b"SELECT", b"SETINFO", b"SUBSCRIBE", b"\r\nNX\r\nPX\r\n")  # a chord's lost lock would only take long


def break_commands(connection_class):
    send, read = connection_class.send_packed_command, connection_class.read_response

    def fail(connection):
        connection.disconnect()
        raise ConnectionError("broken by the test")

    def send_packed_command(self, command, *args, **options):
        request = b"".join(command)
        dice = random.Random(os.urandom(8))  # forked processes would share a seed
        spared = any(word in request for word in SPARED)
        if b"MULTI" in request and b"\r\nscheduled\r\n" in request and b"later" in request:
            time.sleep(2.5)  # the job is due before it is saved
        if not spared and dice.random() < BROKEN:
            fail(self)
        send(self, command, *args, **options)
        self.loses_reply = not spared and dice.random() < BROKEN

    def read_response(self, *args, **options):
        reply = read(self, *args, **options)
        if vars(self).pop("loses_reply", False):
            time.sleep(0.05)  # the rest of a transaction runs meanwhile
            fail(self)
        return reply

    connection_class.send_packed_command, connection_class.read_response = send_packed_command, read_response


def repeat_chord_parts(backend_class):
    """Acts as if the first part of each chord had run twice, with different results."""
    mark_as_done = backend_class.mark_as_done

    def mark_twice(self, task_id, result, request=None, *args, **options):
        mark_as_done(self, task_id, result, request, *args, **options)
        if request and request.chord and task_id.endswith(".a"):
            mark_as_done(self, task_id, result + "0", request, *args, **options)

    backend_class.mark_as_done = mark_twice
