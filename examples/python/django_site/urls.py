"""Reads and writes users over HTTP."""

import json
from dataclasses import asdict

from django.db import transaction
from django.http import Http404, HttpRequest, HttpResponse, JsonResponse
from django.urls import path
from django.views import View

from .models import User, find_profile


class UserView(View):
    def get(self, request: HttpRequest, user_id: int) -> HttpResponse:
        profile = find_profile(user_id)
        if profile is None:
            raise Http404
        return JsonResponse(asdict(profile))

    def put(self, request: HttpRequest, user_id: int) -> HttpResponse:
        with transaction.atomic():
            User(pk=user_id, name=json.loads(request.body)["name"]).save()
        return HttpResponse(status=204)


urlpatterns = [path("users/<int:user_id>", UserView.as_view())]
