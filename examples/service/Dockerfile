FROM python:3.12-slim
RUN pip install --no-cache-dir nats-py==2.16.0
WORKDIR /app
COPY service.py .
USER 10001:10001
CMD ["python", "service.py"]
