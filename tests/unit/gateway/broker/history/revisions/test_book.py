"""A book finds the filters of a topic without looking at those of other machines."""

from gateway.broker.history.revisions import book as book_module
from gateway.broker.history.revisions.book import Book
from gateway.broker.history.revisions.timeline import Timeline


def test_only_the_filters_around_a_topic_are_tested(monkeypatch):
    book, tested, real = Book(), [], book_module.is_of_source
    filters = ["#", "+/m7/#", "plant/+/data", *(f"plant/m{number}/#" for number in range(500))]
    book.tags = {filter: Timeline() for filter in filters}
    monkeypatch.setattr(book_module, "is_of_source", lambda filter, topic: tested.append(filter) or real(filter, topic))
    assert book.filters_of("plant/m7/data").with_tags == tested == ["plant/+/data", "plant/m7/#", "+/m7/#", "#"]
